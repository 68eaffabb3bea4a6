//! The table that takes the load: its creation, and the comparison of its rows with what was acknowledged.

use crate::driver::{End, Outcome};
use crate::events::{A_REQUEST, TABLE, first};
use crate::support::{Http, wait_for};
use serde_json::Value;
use std::collections::HashMap;

/// Creates the table and waits until its tablets are open.
pub fn create(http: &Http, spec: &Value) {
    wait_for("the table", || {
        let (status, answer) = http.post("/v1/tables", spec).unwrap();
        assert!(status < 300 || status == 503, "{answer}");
        (status < 300).then_some(())
    });
    wait_for("all tablets to open", || tablets(http).iter().all(|tablet| tablet["state"] == "open").then_some(()));
}

/// The table's tablets, as the admin API lists them.
pub fn tablets(http: &Http) -> Vec<Value> {
    http.get(&format!("/v1/admin/tablets?table={TABLE}"))["tablets"].as_array().unwrap().clone()
}

/// The result of [`count`].
pub struct Rows {
    pub stored: u64,
    /// Rows that were acknowledged and are not in the table.
    pub lost: u64,
}

/// Counts the rows of each request. Panics if a row is there twice.
pub fn count(http: &Http, outcomes: &[Outcome]) -> Rows {
    let query = format!("select (event_id - {}) / {A_REQUEST} as request, count(*) as n from {TABLE} group by 1", first(0));
    let rows = wait_for("the count of all events", || http.try_sql(&query).ok());
    let counts: HashMap<u64, u64> = rows.iter().map(|row| (row["request"].as_u64().unwrap(), row["n"].as_u64().unwrap())).collect();
    assert!(counts.values().all(|n| *n <= A_REQUEST), "a row is there twice");
    let acknowledged = outcomes.iter().filter(|o| o.end == End::Stored);
    Rows { stored: counts.values().sum(), lost: acknowledged.map(|o| A_REQUEST - counts.get(&o.request).unwrap_or(&0)).sum() }
}
