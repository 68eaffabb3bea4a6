//! The settings of a stage worker, derived from those of its tablet server and checked before the server starts.

use crate::role::fit;
use anyhow::{Result, ensure};
use protocol::config::TabletServerConfig;
use query::spill;
use std::net::SocketAddr;

/// The lowest `stage_memory_bytes`. Below it, the process cannot start.
const MIN_MEMORY_BYTES: u64 = 64 << 20;

/// What a supervisor needs to start a worker.
#[derive(Clone, Debug)]
pub struct WorkerSettings {
    pub(super) masters: Vec<String>,
    pub(super) listen: SocketAddr,
    /// The host at which others reach the worker.
    pub(super) host: String,
    pub(super) memory_bytes: u64,
}

impl WorkerSettings {
    /// Returns `None` if the server runs no worker. Otherwise it also sets the spill folder, which the worker inherits.
    ///
    /// An unusable `spill_dir` from a variable is ignored, because the variable may be meant for gateways.
    pub fn of(config: &TabletServerConfig, spill_dir_is_variable: bool) -> Result<Option<Self>> {
        if !config.stage_worker {
            return Ok(None);
        }
        if let Some(bytes) = config.stage_memory_bytes {
            ensure!(
                bytes >= MIN_MEMORY_BYTES,
                "stage_memory_bytes is {bytes}, but a worker needs at least {MIN_MEMORY_BYTES}: raise it, or set stage_worker to false"
            );
        }
        let Some(memory_bytes) = fit::stage_memory_bytes(config)? else { return Ok(None) };
        match spill::configure(config.spill_dir.as_deref(), config.spill_bytes) {
            Err(error) if spill_dir_is_variable => {
                tracing::warn!(%error, "STELE_SPILL_DIR is ignored: the stage worker spills to the temporary folder");
                spill::configure(None, config.spill_bytes)?;
            }
            configured => configured?,
        }
        let listen = config.stage_listen.unwrap_or(SocketAddr::new(config.listen.ip(), 0));
        Ok(Some(Self { masters: config.masters.clone(), listen, host: host(config, listen), memory_bytes }))
    }
}

/// The host of `advertise`; otherwise the worker's IP address, or the server's if the worker listens on a wildcard address.
fn host(config: &TabletServerConfig, listen: SocketAddr) -> String {
    let own = if listen.ip().is_unspecified() { config.listen } else { listen };
    let address = config.advertise.clone().unwrap_or_else(|| own.to_string());
    address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(listen: &str) -> TabletServerConfig {
        serde_json::from_value(serde_json::json!({"listen": listen, "data_dir": "a", "store": "b", "masters": []})).unwrap()
    }

    #[test]
    fn the_worker_is_advertised_at_the_host_of_its_server() {
        for (listen, advertise, worker, expected) in [
            ("0.0.0.0:7710", Some("server-0.stele:7710"), "0.0.0.0:7720", "server-0.stele"),
            ("[::]:7710", Some("[fd00::1]:7710"), "[::]:0", "[fd00::1]"),
            ("[::1]:7710", None, "[::1]:0", "[::1]"),
            ("127.0.0.1:7710", None, "0.0.0.0:7720", "127.0.0.1"),
            ("127.0.0.1:7710", None, "127.0.0.2:7720", "127.0.0.2"),
        ] {
            let config = TabletServerConfig { advertise: advertise.map(Into::into), ..config(listen) };
            assert_eq!(host(&config, worker.parse().unwrap()), expected);
        }
    }

    #[test]
    fn bad_settings_are_refused_unless_the_worker_is_off() {
        let dir = tempfile::tempdir().unwrap();
        let small = TabletServerConfig { stage_memory_bytes: Some(1000), ..config("127.0.0.1:0") };
        let spill_dir = Some(dir.path().join("missing"));
        let no_folder = TabletServerConfig { stage_memory_bytes: Some(MIN_MEMORY_BYTES), spill_dir, ..config("127.0.0.1:0") };
        for (config, words) in [(small, "stage_memory_bytes is 1000"), (no_folder, "cannot write to spill_dir")] {
            let error = WorkerSettings::of(&config, false).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
            assert!(WorkerSettings::of(&TabletServerConfig { stage_worker: false, ..config }, false).unwrap().is_none());
        }
    }
}
