//! Compiles a deployed definition again, without its project: its stored SQL and the deployed inputs go in, and a new artifact comes out.

use super::graph::Graph;
use super::{draft, foreign, opt_out};
use crate::artifact::{Artifact, Input};
use crate::compile::{Draft, InputTable, NewSession, Planner};
use crate::definition::parse;
use common::schema::Table;
use common::{Error, Result};
use protocol::catalog::Catalog;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The artifact that the present compiler makes of `stored`. It lacks what only the project knows, such as its origin and its pod.
///
/// The thread needs a stack of [`sql_dialect::parse::STACK_BYTES`].
///
/// # Errors
/// `InvalidArgument` if the definition does not compile, and `NotFound` if `environment` lacks an input.
pub fn recompile(new_session: NewSession<'_>, stored: &Artifact, catalog: &Catalog, environment: &str) -> Result<Artifact> {
    let (file, yaml) = (stored.file.clone(), stored.yaml.clone());
    let mut definition = parse(&file, &yaml).map_err(|problem| problem.to_error())?;
    draft::derive_key(&mut definition, &file, &yaml).map_err(|problem| problem.to_error())?;
    let (mut planner, mut known) = (Planner::new(&new_session()?), BTreeMap::new());
    for input in &stored.inputs {
        let table = deployed_input(input, catalog, environment)?;
        planner.register(&table.table)?;
        known.insert(input.name.clone(), Arc::new(table));
    }
    let draft = Draft {
        parsed: planner.read(&stored.sql, stored.window.is_some())?,
        sql_file: file.clone(),
        lines_before: 0,
        source: stored.source.clone(),
        untested: None,
        embeds_tests: stored.tests.iter().any(|test| test.answer().is_some()),
        totals_window: None,
        views: stored.views.clone(),
        file,
        yaml,
        definition,
    };
    let (mut artifact, _) = draft.compile(&planner, &known).map_err(|problem| Error::invalid(problem.message))?;
    artifact.warnings.extend(opt_out::warning(&artifact).filter(|warning| stored.warnings.contains(warning)));
    Ok(artifact)
}

fn deployed_input(input: &Input, catalog: &Catalog, environment: &str) -> Result<InputTable> {
    let missing = || Error::not_found(format!("its input '{}' does not exist", input.name));
    let found = catalog.resolve(environment, &input.name).ok_or_else(missing)?;
    let table = Table { name: input.name.clone(), ..Table::clone(found) };
    let known = match catalog.definition(&found.name) {
        Some(definition) => foreign::input_table(table, &Artifact::from_document(&definition.document)?),
        None => Graph::raw_input(table),
    };
    Ok(InputTable { freshness: input.freshness, ..known })
}
