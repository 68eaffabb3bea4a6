//! Tablet scans in distributed plans: their size, the share of one task, and their wire form.
//!
//! The wire form names key ranges and a table version. A tablet's owner is only a hint for placement, because a scan finds the
//! current owner of each key when it runs. Splits and moves therefore change no result.

use super::TabletScanExec;
use bytes::Bytes;
use cluster_client::{Cluster, TabletScan};
use common::ids::ServerId;
use common::key::KeyRange;
use common::partial_aggregate::Grouping;
use common::predicate::{Predicate, TopN};
use common::row::ReadSpec;
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};
use datafusion::arrow::datatypes::Schema;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion_proto::protobuf;
use prost::Message;
use protocol::catalog::Tablet;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::sync::Arc;

/// The assumed size of a value of variable length.
const VARIABLE_VALUE_BYTES: usize = 24;
/// The assumed number of rows in a group that tablets return, where no statistics tell.
const ROWS_PER_GROUP: u64 = 16;

/// A scan in bincode. Only processes of one build exchange it, so it has no version.
#[derive(Serialize, Deserialize)]
struct WireScan {
    /// As JSON, because its serialization omits fields.
    table: String,
    /// As protobuf.
    schema: Vec<u8>,
    tablets: Vec<Tablet>,
    at: VersionMap,
    columns: Vec<String>,
    spec: ReadSpec,
    predicates: Vec<Predicate>,
    any_order: bool,
    grouping: Option<Grouping>,
    top_n: Option<TopN>,
    attributes: Vec<String>,
    aged_at: Option<Micros>,
}

impl TabletScanExec {
    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// The owner of each partition's tablet when the scan was planned.
    pub(crate) fn owners(&self) -> Vec<Option<ServerId>> {
        self.tablets.iter().map(|tablet| tablet.server).collect()
    }

    /// The scan of the partitions that `keep` accepts. Without any, it has one partition that reads nothing.
    pub(crate) fn share(&self, keep: impl Fn(usize) -> bool) -> Self {
        let mut tablets: Vec<Tablet> = self.tablets.iter().enumerate().filter(|(at, _)| keep(*at)).map(|(_, t)| t.clone()).collect();
        if tablets.is_empty() {
            let range = KeyRange::new(Bytes::new(), Some(Bytes::new()));
            tablets.extend(self.tablets.first().map(|first| Tablet { range, ..first.clone() }));
        }
        Self::new(self.cluster.clone(), self.table.clone(), tablets, self.wanted.clone(), self.at.clone(), self.schema.clone())
    }

    /// About how many rows the scan returns. It is 0 where that is unknown.
    pub(crate) async fn estimated_rows(&self) -> u64 {
        if self.wanted.spec.row_limit > 0 {
            return 0;
        }
        let known = self.statistics_from_inputs(&[], &StatisticsArgs::new()).ok().and_then(|known| known.num_rows.get_value().copied());
        match known {
            Some(rows) => rows as u64,
            None => self.rows_of_whole_tablets().await / if self.wanted.grouping.is_some() { ROWS_PER_GROUP } else { 1 },
        }
    }

    /// About how many bytes one of its rows has: by the types of the columns, or by the table's sample if that gives more.
    pub(crate) fn row_bytes(&self) -> usize {
        let widths = self.schema.fields().iter().map(|field| field.data_type().primitive_width().unwrap_or(VARIABLE_VALUE_BYTES));
        let sampled = self.hints.statistics(1).and_then(|all| all.total_byte_size.get_value()?.checked_div(*all.num_rows.get_value()?));
        widths.sum::<usize>().max(sampled.unwrap_or(0)).max(1)
    }

    /// Asks the tablets only if the scan covers several of them entirely, so a read by key costs no request.
    async fn rows_of_whole_tablets(&self) -> u64 {
        let (data, ranges) = (self.table.key_schema().data_range(), &self.wanted.spec.ranges);
        let is_whole = |tablet: &Tablet| tablet.range.intersect(&data).is_some_and(|rows| ranges.iter().any(|range| range.covers(&rows)));
        if self.tablets_read().iter().filter(|tablet| is_whole(tablet)).count() < 2 {
            return 0;
        }
        let sizes = self.cluster.status(&self.table).await.unwrap_or_default();
        sizes.iter().filter(|(tablet, _)| is_whole(tablet)).map(|(_, status)| status.row_estimate).sum()
    }

    /// The wire form, which leaves out statistics and runtime filters.
    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let TabletScan {
            columns,
            spec,
            predicates,
            any_order,
            grouping,
            top_n,
            attributes,
            aged_at,
            key_filters: _,
            batch_rows: _,
            compact: _,
        } = self.wanted.clone();
        let wire = WireScan {
            table: serde_json::to_string(self.table.as_ref()).map_err(failed)?,
            schema: protobuf::Schema::try_from(self.schema.as_ref()).map_err(failed)?.encode_to_vec(),
            tablets: self.tablets.clone(),
            at: self.at.clone(),
            columns,
            spec,
            predicates,
            any_order,
            grouping,
            top_n,
            attributes,
            aged_at,
        };
        bincode::serde::encode_to_vec(&wire, bincode::config::standard()).map_err(failed)
    }

    pub(crate) fn decode(cluster: Arc<Cluster>, bytes: &[u8]) -> Result<Self> {
        let (wire, _): (WireScan, usize) = bincode::serde::decode_from_slice(bytes, bincode::config::standard()).map_err(failed)?;
        let WireScan { table, schema, tablets, at, columns, spec, predicates, any_order, grouping, top_n, attributes, aged_at } = wire;
        let table = Arc::new(serde_json::from_str(&table).map_err(failed)?);
        let schema = Schema::try_from(&protobuf::Schema::decode(schema.as_slice()).map_err(failed)?).map_err(failed)?;
        let wanted = TabletScan { columns, spec, predicates, any_order, grouping, top_n, attributes, aged_at, ..TabletScan::default() };
        Ok(Self::new(cluster, table, tablets, wanted, at, Arc::new(schema)))
    }
}

fn failed(cause: impl Display) -> Error {
    Error::internal(format!("cannot transfer a tablet scan to a stage worker: {cause}"))
}
