//! The export to Parquet files: a snapshot, files of later changes, and a manifest that lists them.
//!
//! - `location` opens the object store, and decides where an export may write.
//! - `encode` converts changes to Parquet, and merges files.
//! - `manifest` defines the manifest. `folder` commits manifests and deletes unused files.
//! - `target` turns batches into files and commits.

mod encode;
mod folder;
mod location;
mod manifest;
mod target;

use async_trait::async_trait;
use common::connection::Address;
use connector_api::Result;
use connector_api::export::{Target, TargetConfig, TargetDriver};

/// The driver of `s3://`, `gs://`, `az://` and `file://`.
pub struct Driver;

#[async_trait]
impl TargetDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        &[location::ENDPOINT, location::REGION]
    }

    fn validate(&self, address: &Address, name: &str) -> Result<(), String> {
        location::validate(address, name)
    }

    async fn open(&self, config: TargetConfig) -> Result<Box<dyn Target>> {
        let folder = folder::Folder::new(location::open(&config.connection, &config.name)?);
        Ok(Box::new(target::ParquetTarget::new(folder, config)))
    }
}
