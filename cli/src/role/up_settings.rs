//! The settings of `stele up`: those of all three roles in one list, without the ones that connect processes.

use super::file::Mapping;
use super::fit::{self, Process, UP_BUFFER_BYTES};
use super::frontends::LOCAL_PG_ADDRESS;
use super::schema::{Field, Kind, SettingList, fields};
use super::settings::{FILE, Layers, Settings};
use anyhow::{Result, ensure};
use clap::Command;
use protocol::config::{GatewayConfig, LogKind, MasterConfig, TabletServerConfig};
use serde_json::Value;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Options of `stele up`.
pub type UpArgs = Settings<UpConfig>;

const DEFAULT_DIR: &str = "./stele-data";
/// The gateway's name in run records.
const DEFAULT_NAME: &str = "local";
/// Settings that only separate processes need.
const CLUSTER_SETTINGS: [&str; 6] = ["advertise", "masters", "bootstrap", "stage_worker", "stage_listen", "stage_memory_bytes"];

/// The settings of a single-process cluster. The roles' addresses, folders, store and WAL kind are filled in when it starts.
#[derive(Clone, Debug)]
pub struct UpConfig {
    /// The data folder.
    pub dir: PathBuf,
    /// The object store, unless it is the one in the data folder.
    pub store: Option<String>,
    /// The WAL kind, if one was chosen.
    pub log: Option<LogKind>,
    pub master: MasterConfig,
    pub server: TabletServerConfig,
    pub gateway: GatewayConfig,
}

impl UpConfig {
    /// The settings for a folder and an HTTP address, with defaults for everything else.
    pub fn new(dir: &Path, listen: SocketAddr) -> Result<Self> {
        let config = Self::of(&Layers::default())?;
        Ok(Self { dir: dir.to_owned(), gateway: GatewayConfig { listen, ..config.gateway }, ..config })
    }

    /// The settings of `layers`, over the defaults that fit the memory limit.
    pub fn of(layers: &Layers) -> Result<Self> {
        let mut defaults = Mapping::new();
        for (name, value) in [("data_dir", DEFAULT_DIR), ("store", ""), ("name", DEFAULT_NAME)] {
            defaults.insert(name.into(), value.into());
        }
        defaults.insert("masters".into(), Value::Array(Vec::new()));
        let runs = layers.resolve::<GatewayConfig>(&defaults)?.runs;
        let buffers = [("memtable_bytes", UP_BUFFER_BYTES), ("write_buffer_bytes", UP_BUFFER_BYTES)];
        for (name, value) in buffers.into_iter().chain(fit::defaults(Process::Up { runs })?) {
            defaults.insert(name.into(), value.into());
        }
        let server: TabletServerConfig = layers.resolve(&defaults)?;
        let store = layers.has("store").then(|| server.store.clone()).filter(|store| !(layers.is_variable("store") && store.is_empty()));
        ensure!(store.as_deref() != Some(""), "'store' is empty: name an object store, or omit it to use a folder in the data folder");
        let (dir, log) = (server.data_dir.clone(), layers.has("log").then_some(server.log));
        let (master, gateway) = (layers.resolve(&defaults)?, layers.resolve(&defaults)?);
        Ok(Self { dir, store, log, master, server, gateway })
    }

    /// The value of each setting, as a settings file would hold it. `store` and `log` are left out unless they were given.
    pub fn values(&self) -> Result<Mapping> {
        let roles = [serde_json::to_value(&self.gateway)?, serde_json::to_value(&self.server)?, serde_json::to_value(&self.master)?];
        let is_open = |name: &str| (name == "store" && self.store.is_none()) || (name == "log" && self.log.is_none());
        let entry = |field: Field| -> Option<(String, Value)> {
            let value = roles.iter().find_map(|role| role.get(field.name.as_str()))?.clone();
            Some((field.name, value))
        };
        Ok(Self::fields().into_iter().filter(|field| !is_open(&field.name)).filter_map(entry).collect())
    }
}

impl SettingList for UpConfig {
    const ROLE: &'static str = "single-process cluster";

    fn fields() -> Vec<Field> {
        let text = |name: &str, doc: &str, default: Option<&str>| Field {
            name: name.to_owned(),
            doc: doc.to_owned(),
            kind: Kind::Text,
            default: default.map(Into::into),
            example: None,
            required: false,
        };
        let dir = "The data folder. It holds the master's state, a WAL on disk, and the object store unless `store` names another.";
        let store = "The object store: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or a folder. A data folder \
                     keeps the store that it first started with. Default: `bucket` in the data folder.";
        let mut all = vec![text("data_dir", dir, Some(DEFAULT_DIR)), text("store", store, None)];
        // The gateway comes first, because `listen` is its address.
        for field in [fields::<GatewayConfig>(), fields::<TabletServerConfig>(), fields::<MasterConfig>()].into_iter().flatten() {
            if !CLUSTER_SETTINGS.contains(&field.name.as_str()) && all.iter().all(|known| known.name != field.name) {
                all.push(with_own_default(field));
            }
        }
        all
    }

    fn customize(command: Command) -> Command {
        // `STELE_CONFIG` names the file of a single role, which has settings that this command refuses.
        let command = command.mut_arg(FILE, |arg| arg.env(None::<&'static str>));
        command.mut_arg("data_dir", |arg| arg.long("dir").visible_alias("data-dir").value_name("DIR"))
    }
}

/// Describes the defaults that differ from those of the separate roles.
fn with_own_default(mut field: Field) -> Field {
    match field.name.as_str() {
        "memtable_bytes" | "write_buffer_bytes" => field.default = Some(UP_BUFFER_BYTES.into()),
        "name" => (field.doc, field.default) = ("Name of the gateway in run records.".to_owned(), Some(DEFAULT_NAME.into())),
        "pg_listen" => field.doc = field.doc.replace("Default: `off`", &format!("Default: {LOCAL_PG_ADDRESS}, if that is free")),
        "log" => {
            field.default = None;
            field.doc = "Where the write-ahead log (WAL) is stored. With `object`, a commit costs one put. With `disk`, it costs one \
                         fdatasync, but rows that are not flushed exist only in the data folder. A data folder keeps the kind that it \
                         first started with. Default: `disk` if the store is a folder, otherwise `object`."
                .to_owned();
        }
        _ => {}
    }
    field
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    fn parse(options: &[&str]) -> Result<UpConfig> {
        let matches = UpArgs::augment_args(Command::new("up")).try_get_matches_from([&["up"], options].concat())?;
        UpConfig::of(&UpArgs::from_arg_matches(&matches)?.layers()?)
    }

    #[test]
    fn each_setting_reaches_its_role() {
        let config =
            parse(&["--dir", "/a", "--listen", "0.0.0.0:1", "--cache-bytes", "7", "--workers", "3", "--split-bytes", "9"]).unwrap();
        assert_eq!((config.dir.to_str(), config.gateway.listen.port()), (Some("/a"), 1));
        assert_eq!((config.server.cache_bytes, config.gateway.workers, config.master.split_bytes), (7, 3, Some(9)));
        assert_eq!((config.store, config.log), (None, None));
        let config = parse(&["--data-dir", "/b", "--store", "s3://b/p", "--log", "disk"]).unwrap();
        assert_eq!((config.dir.to_str(), config.store.as_deref(), config.log), (Some("/b"), Some("s3://b/p"), Some(LogKind::Disk)));
    }

    #[test]
    fn the_defaults_are_those_of_a_laptop() {
        let config = parse(&[]).unwrap();
        assert_eq!((config.dir.to_str(), config.gateway.name.as_deref()), (Some(DEFAULT_DIR), Some(DEFAULT_NAME)));
        assert_eq!(config.gateway.listen.to_string(), "127.0.0.1:8080");
        assert!(config.server.memtable_bytes.max(config.gateway.write_buffer_bytes) as u64 <= UP_BUFFER_BYTES);
    }

    #[test]
    fn cluster_settings_and_an_empty_store_are_refused() {
        assert!(parse(&["--masters", "a:1"]).is_err());
        assert!(parse(&["--stage-worker", "true"]).is_err());
        assert!(parse(&["--store", ""]).unwrap_err().to_string().contains("'store' is empty"));
    }

    /// Kubernetes sets such variables for each Service, and a Service may be called `stele`.
    #[test]
    fn no_variable_has_the_name_of_a_service_link() {
        let roles = [UpConfig::fields(), fields::<MasterConfig>(), fields::<TabletServerConfig>(), fields::<GatewayConfig>()];
        for variable in roles.iter().flatten().map(Field::variable) {
            assert!(!variable.ends_with("_PORT") && !variable.contains("_PORT_") && !variable.ends_with("_SERVICE_HOST"), "{variable}");
        }
    }
}
