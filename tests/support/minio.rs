//! MinIO as a process on a free loopback port, with its data in a temporary folder.

use super::ministack::Bucket;
use super::process::Logged;
use super::tools::{self, block_on, lasting_port, run};
use super::wait_for;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// The conda-forge package that is installed unless `STELE_TEST_MINIO` names a binary.
const PACKAGE: &str = "minio-server";
const VERSION: &str = "2025.01.20";
const BUCKET: &str = "stele";
/// The access key and the secret key. MinIO requires at least 8 characters.
const KEY: &str = "stele-test";

/// A MinIO server with one bucket. It is killed and its data is deleted on drop.
pub struct Minio {
    address: SocketAddr,
    child: Child,
    _dir: TempDir,
}

impl Minio {
    /// Starts the server and waits until it is ready. The error says why it cannot be installed or started.
    pub fn start() -> Result<Self, String> {
        let binary = binary()?;
        let (dir, address) = (tempfile::tempdir().unwrap(), SocketAddr::from(([127, 0, 0, 1], lasting_port())));
        // On a single drive, each top-level folder is a bucket.
        std::fs::create_dir_all(dir.path().join("data").join(BUCKET)).unwrap();
        let mut command = Command::new(&binary);
        command.args(["server", "--address", &address.to_string(), "--certs-dir", "certs", "data"]).current_dir(dir.path());
        command.envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", KEY), ("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        // By default deleted objects stay on disk for 5 minutes, which is gigabytes of WAL under load.
        command.env("MINIO_API_DELETE_CLEANUP_INTERVAL", "10s").stdin(Stdio::null()).logged(&dir.path().join("minio.log"));
        let child = command.spawn().map_err(|e| format!("cannot start {}: {e}", binary.display()))?;
        let minio = Self { address, child, _dir: dir };
        let health = format!("http://{address}/minio/health/cluster");
        wait_for("MinIO to be ready", || block_on(reqwest::get(&health)).ok().filter(|response| response.status().is_success()).map(drop));
        Ok(minio)
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Its bucket, reached through `address`: its own, or that of a proxy.
    pub fn bucket_at(&self, address: SocketAddr) -> Bucket {
        let mut bucket = Bucket::s3(&format!("http://{address}"), BUCKET);
        bucket.env.iter_mut().filter(|(name, _)| name.contains("ACCESS_KEY")).for_each(|(_, value)| *value = KEY.to_owned());
        bucket
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn binary() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("STELE_TEST_MINIO") {
        return std::path::absolute(path).map_err(|e| format!("STELE_TEST_MINIO: {e}"));
    }
    let installed = tools::folder(&format!("{PACKAGE}-{VERSION}"), |folder| {
        let create = ["create", "--yes", "--channel", "conda-forge", &format!("{PACKAGE}={VERSION}"), "--prefix"];
        run(Command::new("micromamba").args(create).arg(folder.join("env")))
    });
    let folder = installed.map_err(|e| format!("cannot install MinIO with micromamba: {e}; set STELE_TEST_MINIO to a `minio` binary"))?;
    Ok(folder.join("env/bin/minio"))
}
