//! The single-process cluster of `stele up` and `stele demo`.

use super::fit::{self, Process, Sizes};
use super::frontends::{Frontends, PgPort};
use super::lock::FolderLock;
use super::reserve;
use super::run_marker::RunMarker;
use super::security::secure_client_port;
use super::store_binding::StoreBinding;
use super::up_settings::UpConfig;
use anyhow::{Context, Result};
use common::time::SystemClock;
use common::{ErrorKind, Reason};
use protocol::config::{GatewayConfig, MasterConfig, TabletServerConfig};
use protocol::rpc::net::InProcessNet;
use protocol::runtime::RuntimeEnv;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use tls::Authentication;
use tokio_util::task::AbortOnDropHandle;

/// RPC stays on this machine, on a free port.
const LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A single-node cluster: all three roles in this process, on one data folder.
pub struct Local {
    master: master::Master,
    tabletserver: tabletserver::TabletServer,
    gateway: gateway::Gateway,
    pg_port: PgPort,
    /// For restarts of the tablet server.
    server_config: TabletServerConfig,
    env: RuntimeEnv,
    marker: RunMarker,
    _reserve: AbortOnDropHandle<()>,
    _lock: FolderLock,
}

impl Local {
    /// Starts the roles. Only the gateway listens on the configured address.
    pub async fn start(config: UpConfig) -> Result<Self> {
        let UpConfig { dir, store, log, master, server, gateway } = config;
        secure_client_port(&gateway.tls, &gateway.auth, gateway.listen, Authentication::SingleProcess)?;
        let shares = fit::review(Process::Up { runs: gateway.runs }, Sizes::of(Some(&server), Some(&gateway)))?;
        reserve::release_if_full(&dir);
        let lock = FolderLock::take(&dir)?;
        check_free(gateway.listen)?;
        let frontends = Frontends::bind_local(&gateway)?;
        let dir = dir.canonicalize().with_context(|| format!("cannot resolve the folder '{}'", dir.display()))?;
        let binding = StoreBinding::choose(&dir, store.as_deref(), log)?;
        let store = binding.url(&dir);
        // A read is then answered where it is asked for: it waits for no thread but its own.
        let env =
            RuntimeEnv { net: InProcessNet::shared(), owns_store: binding.is_in_folder(), ..RuntimeEnv::machine(SystemClock::shared()) };

        let config = MasterConfig { listen: LOOPBACK, data_dir: dir.join("master"), store: store.clone(), ..master };
        let master = master::Master::start_in(config, env.clone()).await.map_err(|e| master_error(e, &dir, &store))?;
        binding.save(&dir)?;
        master.record_start(RunMarker::is_copied(&dir)).await.context("the master cannot record this start")?;
        let marker = RunMarker::create(&dir)?;
        let masters = vec![master.local_addr().to_string()];

        let server_config = TabletServerConfig {
            listen: LOOPBACK,
            data_dir: dir.join("server"),
            store,
            masters: masters.clone(),
            log: binding.log,
            ..server
        };
        let tabletserver =
            tabletserver::TabletServer::start_in(server_config.clone(), env.clone()).await.context("the tablet server does not start")?;

        let generates_first_token = gateway.auth.generates_first_token();
        let config = GatewayConfig { masters, ..gateway };
        let (pg_port, gateway) = (frontends.pg_port, frontends.start(config, &env, shares).await?);
        if generates_first_token {
            auth::bootstrap::generate_first_token(gateway.cluster(), &dir).await.context("cannot generate the first admin token")?;
        }
        Ok(Self { master, tabletserver, gateway, pg_port, server_config, env, marker, _reserve: reserve::keep(dir), _lock: lock })
    }

    /// Where HTTP listens.
    pub fn address(&self) -> SocketAddr {
        self.gateway.local_addr()
    }

    /// The state of the PostgreSQL port.
    pub fn pg_port(&self) -> PgPort {
        self.pg_port
    }

    /// Resolves when a role has failed for good, for example on a full disk. A tablet server that was declared dead is restarted.
    pub async fn failed(&mut self) -> anyhow::Error {
        loop {
            let ended = tokio::select! {
                why = self.master.failed() => return anyhow::Error::new(why).context("the master has failed"),
                ended = self.tabletserver.wait() => ended,
            };
            let restarted = match ended {
                Err(e) if e.kind == ErrorKind::Fenced => {
                    tracing::warn!(error = %e, "the tablet server restarts");
                    tabletserver::TabletServer::start_in(self.server_config.clone(), self.env.clone()).await
                }
                Err(e) => Err(e),
                Ok(()) => return anyhow::anyhow!("the tablet server has stopped"),
            };
            match restarted {
                Ok(server) => self.tabletserver = server,
                Err(e) => return anyhow::Error::new(e).context("the tablet server has failed"),
            }
        }
    }

    /// Ends the roles, clients first.
    pub async fn shutdown(self) -> Result<()> {
        self.gateway.shutdown().await?;
        self.tabletserver.shutdown().await?;
        self.master.shutdown().await?;
        self.marker.remove();
        Ok(())
    }
}

/// The master's own advice for an empty data folder names settings that `stele up` does not have.
fn master_error(error: common::Error, dir: &Path, store: &str) -> anyhow::Error {
    if error.has_reason(Reason::CopiedFolder) {
        return anyhow::anyhow!(
            "the folder '{}' is a copy of one that uses the object store '{store}', or has used it since: start the original; if that is \
             lost, empty this folder, and run `stele master restore --data-dir {} --store {store}`",
            dir.display(),
            dir.join("master").display()
        );
    }
    if !error.has_reason(Reason::RestoreNeeded) {
        return anyhow::Error::new(error).context("the master does not start");
    }
    anyhow::anyhow!(
        "the object store '{store}' has a cluster, but the folder '{}' does not have its master's state: pass that cluster's folder with \
         --dir, or choose an empty store; if the folder is lost, run \
         `stele master restore --data-dir {} --store {store}` and start again; with `log: disk`, then run `stele admin abandon-wal`",
        dir.display(),
        dir.join("master").display()
    )
}

/// Says early and clearly that the address is taken; the gateway binds it later.
fn check_free(listen: SocketAddr) -> Result<()> {
    std::net::TcpListener::bind(listen).map(drop).with_context(|| {
        format!(
            "cannot listen on {listen}: stop the process that uses it, or choose another address with --listen (port 0 picks a free port)"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_address_is_named() {
        let taken = std::net::TcpListener::bind(LOOPBACK).unwrap();
        let address = taken.local_addr().unwrap();
        let wrong = format!("{:#}", check_free(address).unwrap_err());
        assert!(wrong.contains(&address.to_string()) && wrong.contains("--listen"), "{wrong}");
    }
}
