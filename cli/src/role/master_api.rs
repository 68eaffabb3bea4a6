//! The admin console and the control-plane routes of `stele master`: connects the `gateway` crate's handlers to a master.

use anyhow::{Context, Result};
use futures::future::BoxFuture;
use gateway::ControlPlane;
use master::Master;
use protocol::config::MasterConfig;
use protocol::runtime::RuntimeEnv;

/// Validates the master's `allowed_hosts`, and returns those to use.
///
/// Masters of earlier releases did not read the variable, so it may be meant for another process. Its invalid entries are ignored
/// with a warning, so that they do not stop an upgrade.
pub fn allowed_hosts(given: &[String], is_variable: bool) -> Result<Vec<String>> {
    let mut valid = Vec::new();
    for host in given {
        match gateway::rest::check_allowed_host(host) {
            Ok(()) => valid.push(host.clone()),
            Err(e) if is_variable => tracing::warn!(error = %e, "an entry of STELE_ALLOWED_HOSTS is ignored"),
            Err(e) => return Err(e.into()),
        }
    }
    Ok(valid)
}

/// Serves the API on the RPC port of `master`, until that stops. Returns [`ControlPlane::final_audit_flush`].
pub fn serve(master: &Master, config: &MasterConfig, env: &RuntimeEnv) -> Result<BoxFuture<'static, ()>> {
    let api =
        ControlPlane::new(master.local_addr(), config, master.catalog_source(), env).context("the master cannot serve the console")?;
    let audit_flush = api.final_audit_flush();
    master.serve_http(Box::new(api))?;
    Ok(audit_flush)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_host_is_an_error_unless_it_comes_from_the_variable() {
        let given = ["a.example", "https://b.example", "", "*"].map(str::to_owned);
        assert_eq!(allowed_hosts(&given, true).unwrap(), ["a.example", "*"]);
        assert!(allowed_hosts(&given, false).unwrap_err().to_string().contains("'https://b.example' is not a host name"));
    }
}
