//! Assembles a gateway with its front ends: Bigtable, Flight SQL, Prometheus and InfluxDB on its HTTP port, and PostgreSQL on its own port.

use super::security::warn_if_client_port_is_open;
use anyhow::{Context, Result, ensure};
use gateway::Gateway;
use gateway::frontend::Frontend;
use protocol::config::{GatewayConfig, PgListen};
use protocol::runtime::RuntimeEnv;
use runner::execute::worker::MemoryShares;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

/// The PostgreSQL address of a single-process cluster without `pg_listen`.
pub const LOCAL_PG_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 5432);

/// The state of a gateway's PostgreSQL port.
#[derive(Clone, Copy, Debug)]
pub enum PgPort {
    Off,
    /// The default address is in use.
    Taken,
    Open(SocketAddr),
}

impl PgPort {
    /// The URL for clients, or why there is none although the port is not turned off.
    pub fn describe(self) -> Option<String> {
        match self {
            Self::Off => None,
            Self::Taken => Some(format!("off, because {LOCAL_PG_ADDRESS} is in use: choose another address with --pg-listen")),
            Self::Open(address) => Some(format!("postgresql://stele@{address}/stele")),
        }
    }
}

/// The front ends before their gateway starts. Binding first reports a wrong address before anything is written.
pub struct Frontends {
    listener: Option<TcpListener>,
    pub pg_port: PgPort,
}

impl Frontends {
    /// Binds `pg_listen`, if it is set.
    pub fn bind(config: &GatewayConfig) -> Result<Self> {
        ensure!(config.postgres.pg_max_connections > 0, "pg_max_connections must be at least 1: to close the port, set pg_listen to off");
        let Some(address) = config.postgres.address() else { return Ok(Self { listener: None, pg_port: PgPort::Off }) };
        ensure!(address.port() == 0 || address != config.listen, "listen and pg_listen are both {address}: give each its own port");
        warn_if_client_port_is_open(&config.auth, address);
        let advice = "stop the process that uses it, or choose another address with --pg-listen (port 0 picks a free port)";
        Self::open(address).with_context(|| format!("cannot listen on {address}: {advice}"))
    }

    /// As [`Self::bind`], but without the setting it takes [`LOCAL_PG_ADDRESS`] if that is free.
    pub fn bind_local(config: &GatewayConfig) -> Result<Self> {
        let configured = Self::bind(config)?;
        if config.postgres.pg_listen.is_some() || config.listen.port() == LOCAL_PG_ADDRESS.port() {
            return Ok(configured);
        }
        Ok(Self::open(LOCAL_PG_ADDRESS).unwrap_or(Self { listener: None, pg_port: PgPort::Taken }))
    }

    fn open(address: SocketAddr) -> std::io::Result<Self> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        Ok(Self { pg_port: PgPort::Open(listener.local_addr()?), listener: Some(listener) })
    }

    /// Starts the gateway. Its shutdown also ends the front ends.
    pub async fn start(self, mut config: GatewayConfig, env: &RuntimeEnv, shares: Option<MemoryShares>) -> Result<Gateway> {
        if let PgPort::Open(address) = self.pg_port {
            config.postgres.pg_listen = Some(PgListen::At(address));
        }
        let self_metrics = config.self_metrics;
        let (settings, name, connectors) = (config.postgres.clone(), config.name.clone(), config.connector.clone());
        let routes = |frontend: &Frontend| {
            let grpc = bigtable_frontend::routes(frontend.clone()).merge(flight_frontend::routes(frontend.clone()));
            grpc.merge(prometheus_frontend::routes(frontend.clone()))
        };
        let gateway = Gateway::start_with(config, env, shares, upgrade::migrate, routes).await.context("the gateway does not start")?;
        if let Some(listener) = self.listener {
            gateway.spawn(move |frontend| postgres_frontend::serve(frontend, listener, settings));
        }
        super::connector::start_in(&gateway, name, connectors);
        if self_metrics {
            super::self_metrics::start_in(&gateway);
        }
        Ok(gateway)
    }
}
