//! The query history: the newest finished SQL queries of all gateways, and the newest slow ones.
//!
//! Gateways remove all literals from the text. Each step of an erasure empties the history anyway, because a name may hold a subject too.

use super::text::{MAX_LABEL_BYTES, truncated};
use crate::state::ClusterState;
use common::time::Micros;
use protocol::catalog::erasure::{DONE, OPEN};
use protocol::rpc::master::telemetry::{FinishedQuery, SLOW_QUERY_MS};
use std::collections::VecDeque;
use std::time::Duration;

/// The length of each list.
const MAX_QUERIES: usize = 100;
/// The longest SQL text that is kept.
const MAX_SQL_BYTES: usize = 2 << 10;
/// A query is kept for this long after its start.
const RETENTION: Duration = Duration::from_secs(86_400);

/// Both lists are in the order of arrival.
#[derive(Debug, Default)]
pub(super) struct QueryHistory {
    recent: VecDeque<FinishedQuery>,
    slow: VecDeque<FinishedQuery>,
    /// The version of the last step of an erasure.
    erasure_version: Option<u64>,
}

impl QueryHistory {
    /// Drops the queries that have expired, and all of them if an erasure has made a step.
    pub(super) fn expire(&mut self, state: &ClusterState, now: Micros) {
        let under = |prefix: &str| state.records.range(prefix.to_owned()..format!("{prefix}~")).map(|(_, record)| record.version);
        self.retain(under(OPEN).chain(under(DONE).next_back()).max().unwrap_or(0), now);
    }

    fn retain(&mut self, erasure_version: u64, now: Micros) {
        let is_erased = self.erasure_version.replace(erasure_version).is_some_and(|before| before != erasure_version);
        for list in [&mut self.recent, &mut self.slow] {
            list.retain(|query| !is_erased && query.started_at.after(RETENTION) > now);
        }
    }

    pub(super) fn record(&mut self, gateway: &str, queries: &[FinishedQuery]) {
        for query in queries {
            let [id, user, gateway] = [query.id.as_str(), query.user.as_str(), gateway].map(|label| truncated(label, MAX_LABEL_BYTES));
            let query = FinishedQuery { id, user, gateway, sql: truncated(&query.sql, MAX_SQL_BYTES), ..*query };
            if query.duration_ms >= SLOW_QUERY_MS {
                push(&mut self.slow, query.clone());
            }
            push(&mut self.recent, query);
        }
    }

    /// The recent and the slow queries, newest first.
    pub(super) fn lists(&self) -> (Vec<FinishedQuery>, Vec<FinishedQuery>) {
        (self.recent.iter().rev().cloned().collect(), self.slow.iter().rev().cloned().collect())
    }
}

fn push(list: &mut VecDeque<FinishedQuery>, query: FinishedQuery) {
    if list.len() == MAX_QUERIES {
        list.pop_front();
    }
    list.push_back(query);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_queries_outlast_fast_ones_until_they_expire_or_an_erasure_makes_a_step() {
        let query = |duration_ms| FinishedQuery { duration_ms, sql: "x".repeat(9000), ..FinishedQuery::default() };
        for (erasure_version, now) in [(7, Micros(0)), (0, Micros(0).after(RETENTION))] {
            let mut history = QueryHistory::default();
            history.record("g", &[query(SLOW_QUERY_MS)]);
            history.record("g", &Vec::from_iter((0..500).map(query)));
            history.retain(0, Micros(1));
            let (recent, slow) = history.lists();
            assert_eq!((recent.len(), recent[0].duration_ms, slow.len()), (MAX_QUERIES, 499, 1));
            assert!(slow[0].sql.len() <= MAX_SQL_BYTES && slow[0].gateway == "g");
            history.retain(erasure_version, now);
            assert_eq!(history.lists(), (Vec::new(), Vec::new()));
        }
    }
}
