//! The settings of a master.

use super::{AuthConfig, BackupConfig, local, yes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use tls::TlsSettings;

/// Settings of a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MasterConfig {
    /// Address on which the master serves both RPC and the admin console. Port 0 picks a free port.
    #[serde(default = "master_listen")]
    pub listen: SocketAddr,
    /// The `host:port` at which other masters reach this one. Default: the listen address.
    #[serde(default)]
    #[schemars(example = "master-0.stele:7700")]
    pub advertise: Option<String>,
    /// RPC addresses of other masters, as `host:port`. A master with an empty data folder joins their cluster. Leave the list empty
    /// if the data folder already belongs to a member, or is the one that the cluster was initialized with.
    #[serde(default)]
    pub masters: Vec<String>,
    /// Whether the masters in `masters` form a cluster by themselves, without `stele master init`. All of them then run with the
    /// same settings, and `masters` lists each one's `advertise` address. A cluster is created only if the object store has none
    /// and no master belongs to one. A member that is not listed and has stopped is removed.
    #[serde(default)]
    pub bootstrap: bool,
    /// The master's failure domain, such as an availability zone or a rack. The console warns if the quorum depends on one zone.
    #[serde(default)]
    #[schemars(example = "eu-west-1a")]
    pub zone: Option<String>,
    /// Folder for the Raft log, Raft snapshots and the node id. Do not erase it while the cluster is running.
    #[schemars(example = "/var/lib/stele/master")]
    pub data_dir: PathBuf,
    /// The cluster's object store: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or a folder. Each cluster
    /// needs its own prefix. The endpoint and credentials come from the usual environment variables (`AWS_…`, `GOOGLE_…`).
    #[schemars(example = "s3://bucket/prefix")]
    pub store: String,
    /// Whether the master splits, merges and rebalances tablets automatically. If false, an operator must do so. Tablets of dead
    /// and drained servers are reassigned in either case.
    #[serde(default = "yes")]
    pub automatic: bool,
    /// Size in bytes above which a tablet is split. Tables with few tablets split earlier. A lower value spreads data more evenly,
    /// but makes more tablets to manage. Default: 8 GiB. For a key such as `(user_id, at)`, the default grows from 128 tablets on, up to
    /// 512 GiB at 1,024 tablets.
    #[serde(default)]
    #[schemars(example = 8_u64 << 30)]
    pub split_bytes: Option<u64>,
    /// Rows read and written per second above which a tablet is split, if several servers can share the load. A lower value spreads
    /// hot key ranges sooner, but makes more tablets.
    #[serde(default = "default_split_rows")]
    pub split_rows_per_second: u64,
    /// Maximum tablet moves per minute for load balancing. A higher value balances servers sooner, but each move briefly interrupts
    /// its tablet.
    #[serde(default = "default_moves")]
    pub moves_per_minute: usize,
    /// Maximum concurrent tablet moves, splits and merges. A higher value finishes them sooner, but interrupts more tablets at the
    /// same time.
    #[serde(default = "default_procedures")]
    pub procedures_at_once: usize,
    /// Host names that requests for the admin console and its routes may carry in the `Host` and `Origin` headers, such as the name
    /// of a reverse proxy. A master that listens on loopback otherwise accepts only `localhost` and loopback addresses.
    #[serde(default)]
    #[schemars(example = ["console.stele.example.com"])]
    pub allowed_hosts: Vec<String>,
    /// Cluster backups.
    #[serde(flatten)]
    pub backup: BackupConfig,
    /// Authentication of clients.
    #[serde(flatten)]
    pub auth: AuthConfig,
    /// Whether this process stores its own metrics in the metrics table `metrics.stele`, every 15 seconds.
    #[serde(default)]
    pub self_metrics: bool,
    /// Certificates.
    #[serde(flatten)]
    pub tls: TlsSettings,
}

fn default_split_rows() -> u64 {
    50_000
}

fn default_moves() -> usize {
    20
}

fn default_procedures() -> usize {
    16
}

fn master_listen() -> SocketAddr {
    local(7700)
}

impl MasterConfig {
    /// Settings of a master that bootstraps a cluster, with defaults for everything else.
    #[must_use]
    pub fn new(listen: SocketAddr, data_dir: PathBuf, store: String) -> Self {
        Self {
            listen,
            advertise: None,
            masters: Vec::new(),
            bootstrap: false,
            zone: None,
            data_dir,
            store,
            automatic: true,
            split_bytes: None,
            split_rows_per_second: default_split_rows(),
            moves_per_minute: default_moves(),
            procedures_at_once: default_procedures(),
            allowed_hosts: Vec::new(),
            backup: BackupConfig::default(),
            auth: AuthConfig::default(),
            self_metrics: false,
            tls: TlsSettings::default(),
        }
    }
}
