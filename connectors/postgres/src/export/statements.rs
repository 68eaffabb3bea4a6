//! The SQL that applies changes. A batch is sent as one text array for each column, and one for the flag `deleted`.
//!
//! The batch and the staging table both have the columns `deleted, c0, c1, ...`.

use super::names::{Names, list};
use crate::input::sql_type;
use connector_api::export::Schema;

pub(super) struct Statements {
    /// Applies a batch to the table.
    pub apply_batch: String,
    pub create_stage: String,
    /// Adds a batch to the staging table.
    pub stage_batch: String,
    /// Applies the staged changes.
    pub merge_changes: String,
    /// Makes the table equal to the staged rows.
    pub merge_snapshot: String,
}

impl Statements {
    pub fn new(Names { table, stage, .. }: &Names, schema: &Schema) -> Self {
        let each = |render: &dyn Fn(usize) -> String| list(&schema.columns, ", ", |at, _| render(at));
        let (ty, numbered) = (|at: usize| sql_type(schema.columns[at].1), each(&|at| format!("c{at}")));
        let (casts, arrays) = (each(&|at| format!("c{at}::{} as c{at}", ty(at))), each(&|at| format!("${}", at + 2)));
        let batch = format!("select deleted, {casts} from unnest($1, {arrays}) as batch (deleted, {numbered})");
        let same_key = list(schema.key(), " and ", |at, name| format!("t.{name} = s.c{at}"));
        let (names, conflict) = (list(&schema.columns, ", ", |_, name| name), on_conflict(schema));
        let delete = |from: &str| format!("delete from {table} t using {from} s where s.deleted and {same_key}");
        let upsert = |from: &str, and: &str| {
            format!("insert into {table} as t ({names}) select {numbered} from {from} s where not deleted {and} {conflict}")
        };
        let sweep = format!("delete from {table} t where not exists (select from {stage} s where {same_key})");
        let merge = |removal: String| format!("analyze {stage}; {removal}; {}; drop table {stage}", upsert(stage, ""));
        // The subquery makes the deletes run first, which matters to unique indexes on other columns.
        let after_deletes = upsert("changes", "and (select count(*) from gone) >= 0");
        let definitions = each(&|at| format!("c{at} {}", ty(at)));
        Self {
            apply_batch: format!("with changes as ({batch}), gone as ({} returning 1) {after_deletes}", delete("changes")),
            create_stage: format!("drop table if exists {stage}; create table {stage} (deleted boolean, {definitions})"),
            stage_batch: format!("insert into {stage} {batch}"),
            merge_changes: merge(delete(stage)),
            merge_snapshot: merge(sweep),
        }
    }
}

/// Leaves equal rows alone. It compares their text, because `=` does not tell 0 from -0, or a month from 30 days.
fn on_conflict(schema: &Schema) -> String {
    let key = list(schema.key(), ", ", |_, name| name);
    if schema.values().is_empty() {
        return format!("on conflict ({key}) do nothing");
    }
    let [names, old, new] = ["", "t.", "excluded."].map(|prefix| list(schema.values(), ", ", |_, name| format!("{prefix}{name}")));
    format!("on conflict ({key}) do update set ({names}) = row({new}) where row({old})::text <> row({new})::text")
}
