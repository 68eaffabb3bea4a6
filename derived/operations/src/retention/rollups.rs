//! Roll-up planning: the specs of metrics tables go in, and the definitions that must be deployed for them come out.

use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::{Error, Result};
use derived::project::NodeState;
use derived::{Artifact, Project, rollup};
use protocol::catalog::Catalog;
use protocol::rpc::master::PutDefinition;
use query::Sql;
use std::sync::Arc;

/// The roll-ups of `specs` that are missing or outdated. The specs take precedence over the catalog's.
///
/// # Errors
/// `InvalidArgument` if one does not compile; `AlreadyExists` if another definition has its name.
pub(crate) async fn plan(sql: &Arc<Sql>, catalog: &Catalog, specs: &[TableSpec]) -> Result<Vec<PutDefinition>> {
    if specs.iter().all(|spec| spec.rollups().is_empty()) {
        return Ok(Vec::new());
    }
    let opt_outs = specs.iter().filter_map(|spec| catalog.table(spec.subject.as_ref()?.opt_out.as_ref()?)).map(|table| &table.spec);
    let tables = specs.iter().chain(opt_outs).map(|spec| Table::create(TableId(0), TableKind::Raw, spec.clone()));
    let (tables, sql) = (tables.collect::<Result<Vec<_>>>()?, sql.clone());
    let deployed = derived::project::Deployed::of(&sql.cluster().catalog(), "");
    let compiled = tokio::task::spawn_blocking(move || sql.compile(&Project::default(), &tables, deployed));
    let mut puts = Vec::new();
    for node in compiled.await.map_err(|e| Error::internal(format!("the compilation task failed: {e}")))??.rollups {
        let artifact = match node.state {
            NodeState::Compiled(artifact) => Arc::unwrap_or_clone(artifact),
            NodeState::Failed(problem) => return Err(problem.to_error()),
            NodeState::Blocked(by) => return Err(Error::invalid(format!("{}: correct the subject of {}", node.file, by.join(", ")))),
        };
        if !is_deployed(catalog, &artifact)? {
            puts.push(PutDefinition {
                environment: String::new(),
                document: artifact.to_document()?,
                inputs: artifact.inputs.into_iter().map(|input| input.name).collect(),
                spec: artifact.spec,
                fingerprint: artifact.fingerprint,
                renamed_from: None,
                cloned: false,
                widens: false,
                anew: false,
            });
        }
    }
    Ok(puts)
}

/// Compares only what follows from the metrics table, so that gateways whose compilers differ do not undo each other's definitions.
fn is_deployed(catalog: &Catalog, wanted: &Artifact) -> Result<bool> {
    let Some(definition) = catalog.definition(&wanted.name) else { return Ok(false) };
    let taken = || Error::already_exists(format!("{} needs the name '{}': rename that definition", wanted.file, wanted.name));
    let deployed = rollup::deployed(definition).ok_or_else(taken)?;
    let same_tags = deployed.columns.iter().map(|column| &column.tags).eq(wanted.columns.iter().map(|column| &column.tags));
    Ok(same_tags && deployed.spec == wanted.spec && deployed.dependencies() == wanted.dependencies())
}
