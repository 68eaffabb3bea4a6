//! The maximum age of a table for one reader, which depends on the families that it reads.

use crate::state::ClusterState;
use common::schema::Table;
use protocol::environment::split;
use serde::Deserialize;
use std::time::Duration;

/// The age from which the definition with this `document` may miss rows or values of `input`.
pub(crate) fn max_age_for(state: &ClusterState, document: &str, input: &Table) -> Option<Duration> {
    #[derive(Deserialize)]
    struct Document {
        inputs: Vec<Read>,
    }
    #[derive(Deserialize)]
    struct Read {
        name: String,
        columns: Option<Vec<String>>,
    }
    let document = serde_json::from_str::<Document>(document).ok().filter(|_| state.keeps_lineage());
    let read = document.into_iter().flat_map(|document| document.inputs).find(|read| split(&read.name).1 == split(&input.name).1);
    input.max_age_of(read.and_then(|read| read.columns).as_deref())
}
