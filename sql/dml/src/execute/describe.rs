//! The signature of a statement. A parameter that is a whole value has the type of its cast or column. A query worker infers the others.

use super::branch::Branch;
use super::key_delete::{KeyDelete, needs_row};
use super::operands::queries_of;
use super::relation::{FromItem, Relation};
use super::returning::Returning;
use super::state::Executor;
use crate::host::Query;
use crate::rows::Target;
use crate::syntax::{Body, Dml, Insert, Operand, Scope, Source, Term, Token, tokens};
use common::Result;
use datafusion::arrow::datatypes::SchemaRef;
use query::client::{PgType, Scalar};
use std::collections::BTreeSet;

/// The types of all parameters, as far as they are known.
type Types = [Option<PgType>];

fn note(types: &mut Types, operand: &Operand, column: PgType) {
    if let Term::Parameter(at) = operand.term {
        types[at].get_or_insert(operand.ty.unwrap_or(column));
    }
}

fn untyped_in(sql: &str, types: &Types) -> BTreeSet<usize> {
    tokens(sql).filter_map(Token::parameter).filter(|at| types.get(*at) == Some(&None)).collect()
}

impl Executor<'_> {
    /// Infers the missing types of a statement's parameters, and returns the columns of `RETURNING`. `types` has one entry for each.
    pub async fn describe(mut self, dml: &Dml, types: &mut [Option<PgType>]) -> Result<Option<SchemaRef>> {
        self.nested = dml.nested.iter().map(Dml::returning_query).collect();
        for write in &dml.nested {
            Box::pin(self.describe_write(write, types)).await?;
        }
        let sql = match &dml.body {
            Body::Query(sql) => sql.clone(),
            Body::SetSequence(statement) => format!("select setval from ({}\n) as arguments", statement.query),
            Body::Insert(_) | Body::Modify(..) => return self.describe_write(dml, types).await,
        };
        self.describe_query(Query { sql, inputs: Vec::new() }, types).await.map(Some)
    }

    async fn describe_write(&self, dml: &Dml, types: &mut Types) -> Result<Option<SchemaRef>> {
        let table = self.host.writable(&dml.table).await?;
        if let Some(KeyDelete { target, alternatives }) = self.key_delete(dml, &table) {
            let parts = alternatives.into_iter().flat_map(|key| key.into_iter().enumerate());
            let operands = parts.map(|(at, part)| (&part.operand, PgType { is_array: part.is_any, ..target.wire_type(at) })).collect();
            match self.infer_operands(&dml.with, operands, types).await {
                Err(error) if needs_row(&error) => {}
                outcome => return outcome.map(|()| None),
            }
        }
        let relation = Relation { dml, table: &table };
        let mut returning = Returning::of(relation)?;
        if let Some(returning) = returning.as_ref().filter(|_| !self.host.is_unrestricted(&table)) {
            self.host.authorize_read(&table, returning.plain_columns().as_deref()).await?;
        }
        match &dml.body {
            Body::Query(_) | Body::SetSequence(_) => {}
            Body::Insert(insert) => self.describe_insert(relation, insert, types).await?,
            Body::Modify(modify, _) => {
                for branch in Branch::all(relation, modify)? {
                    self.describe_branch(&branch, relation.stored(Vec::new())?, returning.as_mut(), types).await?;
                }
            }
        }
        let Some(returning) = returning else { return Ok(None) };
        match returning.projected()? {
            Some(rows) => Ok(Some(rows.schema())),
            None => self.describe_query(returning.query()?, types).await.map(Some),
        }
    }

    async fn describe_insert(&self, relation: Relation<'_>, insert: &Insert, types: &mut Types) -> Result<()> {
        match &insert.source {
            Source::Values(rows) => {
                let target = Target::of_insert(relation.table.clone(), insert.columns.as_deref(), Some(rows[0].len()))?;
                let operands =
                    rows.iter().flat_map(|row| row.iter().enumerate()).map(|(at, value)| (value, target.wire_type(at))).collect();
                self.infer_operands(&relation.dml.with, operands, types).await?;
            }
            Source::Query(sql) => self.infer_query(sql.clone(), types).await?,
        }
        let update = insert.on_conflict.as_ref().and_then(|clause| clause.update.as_ref());
        let Some(update) = update.filter(|_| types.contains(&None)) else { return Ok(()) };
        self.describe_branch(&Branch::new(relation, update, Scope::Matched)?, relation.conflicting(&[], &[])?, None, types).await
    }

    async fn describe_branch(
        &self,
        branch: &Branch<'_>,
        target: FromItem,
        returning: Option<&mut Returning<'_>>,
        types: &mut Types,
    ) -> Result<()> {
        if !self.host.is_unrestricted(branch.relation.table) {
            self.host.authorize_read(branch.relation.table, None).await?;
        }
        for arm in &branch.arms {
            arm.clause.values.iter().enumerate().for_each(|(at, value)| note(types, value, arm.target.wire_type(at)));
        }
        let carried = returning.as_deref().map(Returning::carried_items).unwrap_or_default();
        let sql = branch.sql(&target, &carried)?;
        if !carried.is_empty() || !untyped_in(&sql, types).is_empty() {
            let columns = self.describe_query(Query { sql, inputs: target.inputs }, types).await?;
            returning.into_iter().for_each(|returning| returning.locate_carried(&columns, branch.width));
        }
        Ok(())
    }

    async fn infer_operands(&self, with: &str, operands: Vec<(&Operand, PgType)>, types: &mut Types) -> Result<()> {
        operands.iter().for_each(|(operand, column)| note(types, operand, *column));
        let expressions: Vec<_> = operands.iter().filter_map(|(operand, _)| operand.expression()).map(str::to_owned).collect();
        for sql in queries_of(with, &expressions) {
            self.infer_query(sql, types).await?;
        }
        Ok(())
    }

    async fn infer_query(&self, sql: String, types: &mut Types) -> Result<()> {
        if untyped_in(&sql, types).is_empty() {
            Ok(())
        } else {
            self.describe_query(Query { sql, inputs: Vec::new() }, types).await.map(drop)
        }
    }

    async fn describe_query(&self, query: Query, types: &mut Types) -> Result<SchemaRef> {
        let query = Query { sql: self.without_nested(query.sql), ..query };
        let untyped = untyped_in(&query.sql, types);
        // The worker would try other types for parameters that the query does not have.
        let declared = (0..types.len()).map(|at| types[at].or((!untyped.contains(&at)).then(|| Scalar::Text.into()))).collect();
        let description = self.host.describe(query, declared).await?;
        for at in untyped {
            types[at] = description.parameters.fields().get(at).map(|field| PgType::of_field(field));
        }
        Ok(description.columns)
    }
}
