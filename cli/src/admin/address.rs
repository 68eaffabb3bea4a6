//! Connection options of admin commands. Masters serve the admin routes too, so these commands work without a gateway.

use crate::client::Client;
use anyhow::Result;
use clap::Args;

/// The option that selects a gateway or a master.
#[derive(Debug, Args)]
pub struct AddressArgs {
    /// The address of a gateway or of a master, as a URL.
    #[arg(long, env = "STELE_URL", default_value = "http://127.0.0.1:8080", global = true)]
    url: String,
}

/// Options of admin commands whose changes are recorded in `system.changes`.
#[derive(Debug, Args)]
pub struct AuditArgs {
    #[command(flatten)]
    address: AddressArgs,
    /// The reason for the change. It is recorded in `system.changes` with the user's name (`STELE_USER`, else `USER`).
    #[arg(long, short, env = "STELE_MESSAGE")]
    message: Option<String>,
}

impl AddressArgs {
    /// A client of the selected process.
    pub fn client(&self) -> Result<Client> {
        Client::new(&self.url)
    }
}

impl AuditArgs {
    /// A client that sends the message with each change.
    pub fn client(&self) -> Result<Client> {
        Ok(self.address.client()?.with_message(self.message.as_deref()))
    }
}
