//! Initial clone: decides whether an environment's new table can start as a clone of production's, and starts that procedure.
//!
//! The production table must have published a version, and have the same schema or only lack columns.
//! `tables::environment_clones` completes the procedure.

use crate::state::model::table_procedure::{AddedColumns, CloneOrigin};
use crate::state::tables::{ddl, snapshots, table_procedures};
use crate::state::{ClusterState, Definition, DerivedState, TableOperation, TableStep};
use common::Result;
use common::ids::{Seq, TableId};
use common::schema::{Table, TableSpec};
use common::time::Micros;
use protocol::environment;
use protocol::rpc::master::{PutDefinition, TableSource};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The reason recorded for the procedure.
const CLONE_REASON: &str = "an environment begins";

/// Makes the table of an environment's definition as a clone of production's; `None` if that is not asked for, or there is none of
/// its form that has published anything.
///
/// # Errors
/// As [`ddl::create`].
pub(crate) fn begin(state: &mut ClusterState, put: &PutDefinition, spec: &TableSpec, at: Micros) -> Result<Option<TableId>> {
    let Some((definition, original, refresh_state)) = source(state, spec) else { return Ok(None) };
    let Some((shape, added)) = clone_schema(&original, put) else { return Ok(None) };
    let table = ddl::create_like(state, &shape, spec)?;
    let clone_of = Some((original.id, refresh_state.version));
    state.derived.insert(table.id, DerivedState { clone_of, ..DerivedState::default() });
    let id = state.ids.procedure();
    snapshots::add(state, id, &original, None, CLONE_REASON, None, at);
    let begins = CloneOrigin { of: original.id, fingerprint: definition.fingerprint, books: refresh_state, added };
    let source = TableSource::Table { table: original.name.clone() };
    let what = TableOperation::Clone { source, snapshot: id, table: table.clone(), makes: Vec::new(), begins: Some(Box::new(begins)) };
    table_procedures::insert(state, id, what, CLONE_REASON, TableStep::Flushing, at);
    Ok(Some(table.id))
}

fn source(state: &ClusterState, spec: &TableSpec) -> Option<(Definition, Arc<Table>, DerivedState)> {
    let definition = state.definitions.get(&environment::split(&spec.name).1)?;
    let table = state.tables.get(&definition.table)?;
    let refresh_state = state.derived.get(&table.id).filter(|d| d.version > Seq::ZERO && !d.unverified)?;
    Some((definition.clone(), table.clone(), refresh_state.clone()))
}

/// The schema under which a definition reads production's rows, and the columns that it adds. `None` if no clone is possible or
/// requested.
fn clone_schema(original: &Table, put: &PutDefinition) -> Option<(Table, Option<AddedColumns>)> {
    if original.spec.fits(&put.spec) {
        return put.cloned.then(|| (original.clone(), None));
    }
    let mut narrowed = TableSpec { columns: original.spec.columns.clone(), ..put.spec.clone() };
    narrowed.sql_types.retain(|name, _| original.spec.type_of(name).is_some());
    if !put.widens || !original.spec.fits(&narrowed) {
        return None;
    }
    let known: BTreeSet<&String> = original.columns.iter().map(|c| &c.name).collect();
    let columns: Vec<_> = put.spec.columns.iter().map(|c| c.name.clone()).filter(|name| !known.contains(name)).collect();
    let wider = original.redeclared(&put.spec).ok().filter(|_| !columns.is_empty())?;
    Some((wider, Some(AddedColumns { fingerprint: put.fingerprint.clone(), columns })))
}
