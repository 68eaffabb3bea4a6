//! Row policies on selected roll-ups. Each is tested as the row that SQL shows, and one of histograms as a row of nulls.

use access_policy::TableAccess;
use bytes::Bytes;
use common::Result;
use common::row::{Cell, ReadSpec, Row};
use common::schema::Table;
use common::time::Micros;
use series_model::key::rollup_key;
use series_model::{Rollup, Series};

/// The series that have visible roll-ups, with only those, or with none unless `with_values`.
pub(super) fn visible(table: &Table, access: &TableAccess, page: Vec<Series>, with_values: bool) -> Result<Vec<Series>> {
    let (mut visible, spec) = (Vec::new(), ReadSpec { keep_empty_rows: true, ..ReadSpec::default() });
    for series in page {
        let (mut rollups, mut composites) = (Vec::new(), Vec::new());
        for (time, rollup) in series.timed_rollups() {
            rollups.extend(access.enforce_on_row(row(table, &series, time, Some(rollup)), &spec)?.map(|_| *rollup));
        }
        for (time, value) in &series.composites {
            composites.extend(access.enforce_on_row(row(table, &series, *time, None), &spec)?.map(|_| (*time, value.clone())));
        }
        if !rollups.is_empty() || !composites.is_empty() {
            let listed = Series { name: series.name, labels: series.labels, ..Series::default() };
            visible.push(if with_values { Series { rollups, composites, ..listed } } else { listed });
        }
    }
    Ok(visible)
}

fn row(table: &Table, series: &Series, time: i64, rollup: Option<&Rollup>) -> Row {
    let cells = table.columns.iter().zip(rollup.into_iter().flat_map(Rollup::to_words)).map(|(column, word)| Cell {
        family: column.family,
        qualifier: column.stored(),
        timestamp: Micros(time),
        value: Bytes::copy_from_slice(&word.to_be_bytes()),
    });
    Row { key: rollup_key(&series.name, &series.labels, time).into(), cells: cells.collect() }
}
