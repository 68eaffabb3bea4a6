//! The certificate authorities (CAs) that client commands trust in addition to the system's.

use anyhow::{Context, Result};
use clap::Args;
use reqwest::{Certificate, ClientBuilder};
use std::path::PathBuf;
use std::sync::OnceLock;

static CA_FILE: OnceLock<PathBuf> = OnceLock::new();

/// The option that names a private CA.
#[derive(Debug, Args)]
pub struct TrustArgs {
    /// PEM file with certificate authorities that client commands trust for an https:// URL, in addition to the system's.
    #[arg(long, env = "STELE_CA_FILE", value_name = "FILE", global = true, display_order = 900)]
    ca_file: Option<PathBuf>,
}

impl TrustArgs {
    /// Applies the option to every later call of [`trusting`].
    pub fn install(&self) {
        if let Some(path) = &self.ca_file {
            CA_FILE.get_or_init(|| path.clone());
        }
    }
}

/// Adds the CAs of `--ca-file` to a client.
pub fn trusting(builder: ClientBuilder) -> Result<ClientBuilder> {
    let Some(path) = CA_FILE.get() else { return Ok(builder) };
    let pem = std::fs::read(path).with_context(|| format!("cannot read --ca-file '{}'", path.display()))?;
    let authorities = Certificate::from_pem_bundle(&pem).ok().filter(|all| !all.is_empty());
    let authorities = authorities.with_context(|| format!("--ca-file '{}' has no valid PEM certificate", path.display()))?;
    Ok(authorities.into_iter().fold(builder, ClientBuilder::add_root_certificate))
}
