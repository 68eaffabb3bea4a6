//! The options that say which secrets a connection may name.

use clap::Args;
use connector_api::Secrets;
use protocol::config::ConnectorConfig;
use std::path::PathBuf;

/// The same settings as a gateway has.
#[derive(Debug, Args)]
pub struct SecretArgs {
    /// The environment variables that connections may name as secrets. A trailing `*` matches any ending.
    #[arg(long, env = "STELE_CONNECTOR_SECRET_ENV", value_delimiter = ',')]
    #[arg(default_values_t = ConnectorConfig::default().connector_secret_env)]
    connector_secret_env: Vec<String>,
    /// The folder of the files that connections may name as secrets.
    #[arg(long, env = "STELE_CONNECTOR_SECRETS_DIR", default_value_os_t = ConnectorConfig::default().connector_secrets_dir)]
    connector_secrets_dir: PathBuf,
}

impl From<SecretArgs> for Secrets {
    fn from(args: SecretArgs) -> Self {
        Self { variables: args.connector_secret_env, folder: args.connector_secrets_dir, locations: Vec::new() }
    }
}
