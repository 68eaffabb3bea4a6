//! The migration of one definition: its stored artifact goes in, and either a present one or a waiting one comes out.

use super::allow_list;
use common::Result;
use common::schema::Table;
use derived::analysis::lineage::ColumnRef;
use derived::artifact::{Artifact, FORMAT, REVISION, Strategy};
use protocol::catalog::{Catalog, Definition};
use sql_dialect::SQL_VERSION;
use std::collections::BTreeSet;

pub(super) fn migrated(catalog: &Catalog, definition: &Definition) -> Result<Artifact> {
    let (mut stored, environment) = (Artifact::from_document(&definition.document)?, definition.environment());
    let as_read = |name: &String| Some(Table { name: name.clone(), ..Table::clone(catalog.resolve(environment, name)?) });
    let inputs: Vec<Table> = stored.inputs.iter().filter_map(|input| as_read(&input.name)).collect();
    let recompiled = derived::project::recompile(&query::session_without_tables, &stored, catalog, environment);
    let same_form = recompiled.map_err(|e| format!("it no longer compiles ({})", e.message));
    let same_form = same_form.and_then(|new| check_form(&stored, &new).map(|()| new));
    // A view has always taken the semantics of its reader. A roll-up has no project that could be applied.
    let goes_on = !stored.is_outdated() || stored.strategy == Strategy::View || derived::rollup::deployed(definition).is_some();
    let outcome = same_form.and_then(|new| if goes_on { Ok(new) } else { check_rows(&stored, &new, &inputs).map(|()| new) });
    let why = match outcome {
        Ok(Artifact { columns, inputs, conditions, warnings, structure, fingerprint, .. }) => {
            let position = |name: &String| stored.columns.iter().position(|column| column.name == *name);
            let mut columns = columns;
            columns.sort_by_key(|column| position(&column.name));
            let compiled_fingerprint = Some(fingerprint);
            return Ok(present(Artifact { columns, inputs, conditions, warnings, structure, compiled_fingerprint, ..stored }));
        }
        Err(why) => why,
    };
    // The analysis of revision 0 missed some sources, whose privacy rules must reach the stored rows.
    if !stored.has_verified_lineage() {
        stored.depend_on_all(&inputs);
    }
    // No plan has the empty structure, so the next apply recomputes the table.
    Ok(if goes_on { present(Artifact { structure: Some(String::new()), ..stored }) } else { Artifact { difference: Some(why), ..stored } })
}

fn present(artifact: Artifact) -> Artifact {
    Artifact { format: FORMAT, revision: REVISION, sql_version: SQL_VERSION, ..artifact }
}

/// Checks that the present compiler gives the same SQL, the same columns and the same settings.
fn check_form(old: &Artifact, new: &Artifact) -> std::result::Result<(), String> {
    for was in &old.columns {
        match new.columns.iter().find(|column| column.name == was.name) {
            Some(is) if is.ty == was.ty => {}
            Some(is) => return Err(format!("the type of column '{}' changes from {} to {}", was.name, was.ty, is.ty)),
            None => return Err(format!("it no longer has the column '{}'", was.name)),
        }
    }
    let names = |artifact: &Artifact| artifact.inputs.iter().map(|input| input.name.clone()).collect::<BTreeSet<_>>();
    let is_same = (&old.sql, &old.strategy, &old.window, &old.unique) == (&new.sql, &new.strategy, &new.window, &new.unique)
        && (&old.driver, old.columns.len(), names(old)) == (&new.driver, new.columns.len(), names(new))
        && new.has_key_like(&old.spec.key);
    if !is_same {
        return Err("it compiles to another query".into());
    }
    // Updates of such a column started no run.
    let listed = new.inputs.iter().flat_map(|input| input.columns.iter().flatten().map(move |column| (input, column)));
    let mut read = listed.map(|(input, column)| ColumnRef { table: input.name.clone(), column: column.clone() });
    read.find(|column| old.omits(column)).map_or(Ok(()), |column| Err(format!("it has not followed the column {column}")))
}

/// Checks that the stored rows are those that the present SQL computes.
fn check_rows(old: &Artifact, new: &Artifact, inputs: &[Table]) -> std::result::Result<(), String> {
    if old.revision == 0 && matches!(&old.strategy, Strategy::Scd2(spec) if spec.updated_at.is_some()) {
        return Err("the versions of a key can overlap".into());
    }
    allow_list::check(&new.sql, inputs, old.sql_version == SQL_VERSION)
}
