//! Row writes to a metrics table: checks that each row sets or deletes one sample.
//!
//! The rows are logged and deduplicated like any others. The memtable turns them into samples and tombstones.

use super::append_only::CheckedRows;
use crate::tablet::state::inner::Inner;
use common::row::{Mutation, RowMutation};
use common::schema::{ROW_MARKER, Table};
use common::time::Micros;
use common::{Error, Result};
use series_model::{key, labels, series_hash};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Inner {
    /// Finds the rows that a metrics table refuses, and reserves memory for the write.
    pub(super) async fn check_sample_rows(self: &Arc<Self>, rows: &[RowMutation]) -> Result<CheckedRows<'_>> {
        self.recount_series_if_needed(rows.len()).await?;
        let reserved = Some(self.reserve(rows.iter().map(RowMutation::weight).sum()).await?);
        let (table, mut refused) = (self.table(), BTreeMap::new());
        let (mut positions, mut hashes, mut times) = (Vec::new(), Vec::new(), Vec::new());
        for (position, row) in rows.iter().enumerate().filter(|(_, row)| self.range.contains(&row.key)) {
            match check_row(row, &table) {
                Err(e) => _ = refused.insert(position, e.context(format!("metrics table '{}'", table.name))),
                Ok((hash, time)) if row.mutations.iter().any(|mutation| matches!(mutation, Mutation::Set { .. })) => {
                    positions.push(position);
                    hashes.push(hash);
                    times.push(time);
                }
                Ok(_) => {}
            }
        }
        let outcome = self.admit_samples(&hashes, &times)?;
        let too_old = format!(
            "the sample is too old for table '{0}', whose retention has closed that hour: \
             see `raw_samples_from` and `metrics.retention` in `stele table get {0}`, and load history by remote write or line protocol",
            table.name
        );
        let over_limit =
            format!("table '{}' has its limit of {} active series: raise `metrics.max_series`", table.name, self.series_limit());
        for (samples, message) in [(outcome.too_old, too_old), (outcome.over_limit, over_limit)] {
            refused.extend(samples.into_iter().map(|sample| (positions[sample as usize], Error::invalid(message.clone()))));
        }
        Ok(CheckedRows { refused, reserved, alone: None })
    }
}

/// Returns the series hash and the time of a valid row.
fn check_row(row: &RowMutation, table: &Table) -> Result<(u64, i64)> {
    let (name, labels, time) = key::parse(&row.key).ok_or_else(|| Error::invalid("the row key must be a name, labels and a time"))?;
    labels::check_series(name, labels).map_err(|e| Error::invalid(e.to_string()))?;
    row.mutations.iter().try_for_each(|mutation| check_mutation(mutation, Micros(time), table))?;
    // A merge of no value must keep the stored one, but it would become a stale marker.
    if row.mutations.iter().all(|mutation| matches!(mutation, Mutation::Set { qualifier, .. } if qualifier == ROW_MARKER)) {
        return Err(Error::invalid("the row has no 'value': give one, or use the mode 'replace' to write a stale marker"));
    }
    Ok((series_hash(name, labels), time))
}

fn check_mutation(mutation: &Mutation, time: Micros, table: &Table) -> Result<()> {
    let is_value = |qualifier: &[u8]| table.columns.iter().any(|column| column.stored() == qualifier);
    let problem = match mutation {
        Mutation::DeleteRow | Mutation::DeleteFamily { .. } => return Ok(()),
        Mutation::DeleteColumn { qualifier, timestamps, .. } if is_value(qualifier) && timestamps.contains(time) => return Ok(()),
        Mutation::DeleteColumn { .. } => "a delete must cover the sample's value: delete the row",
        Mutation::Combine { .. } => "a sample cannot be an aggregate: set its value",
        Mutation::Set { timestamp: Some(own), .. } if *own != time => "a cell's timestamp must be the time in its row key: omit it",
        Mutation::Set { qualifier, .. } if qualifier == ROW_MARKER => return Ok(()),
        Mutation::Set { qualifier, value, .. } if is_value(qualifier) && value.len() == size_of::<f64>() => return Ok(()),
        Mutation::Set { .. } => "the only column is the float64 'value': put other fields in 'labels'",
    };
    Err(Error::invalid(problem))
}
