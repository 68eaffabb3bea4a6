//! The hold on a restored cluster: no client reads rows until those of erased subjects are deleted.

use super::rules::Rule;
use super::state::Gate;
use axum::http::Method;
use common::Result;
use protocol::catalog::erasure;
use std::sync::atomic::Ordering;

impl Gate {
    /// Checks that clients may read rows. Only a restore begins the hold, so it is over for good once a catalog lacks it.
    ///
    /// # Errors
    /// `Unavailable`, also after too long a time without a master leader.
    pub fn check_serves_rows(&self) -> Result<()> {
        self.cluster.check_catalog_age()?;
        if !self.serves_rows.load(Ordering::Relaxed) {
            let catalog = self.cluster.catalog();
            erasure::check_restored(&catalog)?;
            self.serves_rows.store(catalog.version > 0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// [`Self::check_serves_rows`] for a route. Administration and the descriptions of tables stay available.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn check_serves_route(&self, method: &Method, template: Option<&str>) -> Result<()> {
        let Err(held) = self.check_serves_rows() else { return Ok(()) };
        if template.is_some_and(|template| may_return_rows(method, template)) { Err(held) } else { Ok(()) }
    }
}

fn may_return_rows(method: &Method, template: &str) -> bool {
    match Rule::of(method, template) {
        Some(Rule::HandlerRows | Rule::Series | Rule::Compile | Rule::Apply) => true,
        Some(Rule::Handler | Rule::Inspect) => !method.is_safe() || template.contains("/diff/"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_rows_is_held() {
        let held = [
            (Method::GET, "/v1/tables/{table}/rows"),
            (Method::GET, "/v1/environments/{environment}/diff/{other}"),
            (Method::GET, "/api/v1/query"),
            (Method::POST, "/v1/sql"),
            (Method::POST, "/v1/derived/preview"),
            (Method::POST, "/v1/derived/{table}/audit"),
            (Method::POST, "/google.bigtable.v2.Bigtable/ReadRows"),
            (Method::POST, "/arrow.flight.protocol.FlightService/DoGet"),
        ];
        assert!(held.iter().all(|(method, template)| may_return_rows(method, template)));
        assert!(["/v1/tables", "/v1/admin/overview", "/readyz"].iter().all(|template| !may_return_rows(&Method::GET, template)));
    }
}
