//! The admin console and the control-plane routes of `stele master`: connects the `gateway` crate's handlers to a master.

use anyhow::{Context, Result};
use futures::future::BoxFuture;
use gateway::ControlPlane;
use master::Master;
use protocol::config::MasterConfig;
use protocol::runtime::RuntimeEnv;

/// Serves the API on the RPC port of `master`, until that stops. Returns [`ControlPlane::final_audit_flush`].
pub fn serve(master: &Master, config: &MasterConfig, env: &RuntimeEnv) -> Result<BoxFuture<'static, ()>> {
    let api =
        ControlPlane::new(master.local_addr(), config, master.catalog_source(), env).context("the master cannot serve the console")?;
    let audit_flush = api.final_audit_flush();
    master.serve_http(Box::new(api))?;
    Ok(audit_flush)
}
