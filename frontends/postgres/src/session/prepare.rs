//! Statement preparation: chooses the engine of a query, and finds the types of parameters and columns.

use super::state::Session;
use crate::error::{PgError, Result};
use crate::rows::{Columns, columns_of, stored_columns};
use crate::statement::{EXPANSION, Engine, Lookup, Statement};
use crate::syntax::{self, Command};
use crate::values::{Column, oid_of, type_of};
use common::Reason;
use parking_lot::Mutex;
use query::client::{PgType, Scalar};
use std::sync::{Arc, OnceLock};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It runs at once, without parameters.
    Simple,
    /// It usually runs once, so it is planned in advance only to infer a type.
    Unnamed,
    Named,
}

/// Gives a parameter a type, unless it has one.
fn infer(oid: &mut u32, ty: PgType) {
    if type_of(*oid) == Ok(None) {
        *oid = oid_of(ty);
    }
}

/// `None` if the query is not one of the catalogs.
fn prepare_catalog(sql: &str, parameters: &mut [u32]) -> Result<Option<(Engine, Option<Columns>)>> {
    let Some(statement) = pg_catalog::prepare(sql, parameters).transpose()? else { return Ok(None) };
    parameters.iter_mut().zip(statement.parameter_types()).for_each(|(oid, inferred)| *oid = *inferred);
    let columns = statement.columns().iter().map(Column::from).collect();
    Ok(Some((Engine::Catalog(Arc::new(statement)), Some(columns))))
}

impl Session<'_> {
    pub(super) async fn prepare(&mut self, sql: &str, mut parameters: Vec<u32>, purpose: Purpose) -> Result<Statement> {
        let command = syntax::parse(sql)?;
        self.check_runnable(&command)?;
        self.settle_temporary().await?;
        self.rename_before(&command).await?;
        if !matches!(command, Command::Prepare { .. }) {
            parameters.resize(parameters.len().max(syntax::parameter_count(sql)), 0);
        }
        if purpose == Purpose::Simple && !parameters.is_empty() {
            return Err(PgError::new(Reason::UndefinedParameter, format!("there is no parameter ${}", parameters.len())));
        }
        let text_parameters: Vec<usize> =
            (0..parameters.len()).filter(|at| type_of(parameters[*at]) == Ok(Some(Scalar::Text.into()))).collect();
        let (engine, columns) = match (command.query(), &command) {
            (Some(query), Command::Dml(_)) => prepare_catalog(query, &mut parameters)?.unwrap_or((Engine::Worker, None)),
            (Some(query), _) => self.prepare_query(query, &mut parameters, purpose).await?,
            (None, _) => (Engine::Worker, None),
        };
        let mut returned = None;
        if let Command::Dml(dml) = &command
            && (dml.returns_rows() || (purpose != Purpose::Simple && matches!(engine, Engine::Worker)))
        {
            let version = self.backend.frontend.cluster().catalog_version();
            returned = Box::pin(self.describe_dml(dml, &mut parameters)).await?.map(|columns| (columns, version));
        }
        parameters.iter_mut().for_each(|oid| infer(oid, Scalar::Text.into()));
        let bytes = EXPANSION * (sql.len() + parameters.len()) + columns.as_deref().map_or(0, size_of_val);
        let columns = columns.map_or_else(OnceLock::new, OnceLock::from);
        Ok(Statement { command, parameters, text_parameters, engine, columns, returned, bytes })
    }

    async fn prepare_query(&mut self, sql: &str, parameters: &mut [u32], purpose: Purpose) -> Result<(Engine, Option<Columns>)> {
        let settings = self.settings.current.clone();
        if let Some(subscribe) = syntax::Subscribe::parse(sql)? {
            let columns = columns_of(&self.backend.describe_subscription(&subscribe, &settings.search_path)?)?;
            return Ok((Engine::Subscription(Box::new(subscribe)), Some(columns)));
        }
        if let Some(prepared) = self.backend.prepare_lookup(sql, &settings)? {
            parameters.iter_mut().zip(prepared.parameter_types()).for_each(|(oid, ty)| infer(oid, (*ty).into()));
            let columns = stored_columns(prepared.table(), prepared.schema())?;
            return Ok((Engine::Lookup(Mutex::new(Arc::new(Lookup { prepared, settings }))), Some(columns)));
        }
        if let Some(prepared) = prepare_catalog(sql, parameters)? {
            return Ok(prepared);
        }
        if purpose != Purpose::Named && parameters.iter().all(|oid| type_of(*oid) != Ok(None)) {
            return Ok((Engine::Worker, None));
        }
        let columns = Box::pin(self.describe_query(sql, parameters)).await?;
        Ok((Engine::Worker, Some(columns)))
    }

    /// Plans a query in a worker, and infers the missing types of `parameters`.
    pub(super) async fn describe_query(&mut self, sql: &str, parameters: &mut [u32]) -> Result<Columns> {
        let declared = parameters.iter().map(|oid| type_of(*oid)).collect::<Result<_>>()?;
        let description = self.wire.while_connected(self.backend.describe(sql, &self.settings.current, declared)).await?;
        parameters.iter_mut().zip(description.parameters.fields()).for_each(|(oid, field)| infer(oid, PgType::of_field(field)));
        columns_of(&description.columns)
    }

    /// The columns that a statement returns, without running it.
    pub(super) async fn result_columns(&mut self, statement: &Statement) -> Result<Option<Columns>> {
        Ok(match (&statement.command, statement.columns.get()) {
            (Command::Query(_), Some(columns)) => Some(columns.clone()),
            (Command::Query(sql), None) => Some(statement.announced(self.describe_query(sql, &mut statement.parameters.clone()).await?)?),
            (Command::Show(name), _) => Some(self.show(name.as_deref())?.columns),
            (Command::Execute { name, .. }, _) => {
                let prepared = self.statement(name)?;
                prepared
                    .columns
                    .get()
                    .filter(|_| matches!(prepared.command, Command::Query(_)))
                    .cloned()
                    .or_else(|| prepared.returned_columns())
            }
            (Command::Dml(_), _) => statement.returned_columns(),
            (command, _) => self.cursor_columns(command),
        })
    }
}
