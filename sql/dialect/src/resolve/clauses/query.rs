//! Queries, set operations and `VALUES`.

use crate::resolve::binder::Binder;
use crate::resolve::nodes::{each_expr, item_expr, unique};
use crate::resolve::scope::{Clause, Output};
use crate::resolve::types::Context;
use crate::resolve::value_type::{BIGINT, Type, check_row_types};
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Query, SetExpr, SetQuantifier, Values};

impl Binder<'_> {
    /// Binds the outermost query.
    pub(in crate::resolve) fn statement(&mut self, query: &mut Query) -> Result<Vec<Output>> {
        self.query(query, true).inspect(|_| self.rename_shadowed(query))
    }

    /// Binds a query whose columns another one reads.
    pub(in crate::resolve) fn subquery(&mut self, query: &mut Query) -> Result<Vec<Output>> {
        Ok(self.query(query, false)?.into_iter().map(|output| Output { ty: output.ty.or_text(), ..output }).collect())
    }

    /// A column that is a quoted literal has the type `Unknown`, because a set operation may still give it one.
    fn query(&mut self, query: &mut Query, is_result: bool) -> Result<Vec<Output>> {
        // In `(SELECT a FROM t) ORDER BY b`, the parentheses change nothing.
        if let (Some(_), SetExpr::Query(inner)) = (&query.order_by, query.body.as_mut())
            && let Query { with: None, order_by: None, limit_clause: None, fetch: None, body, .. } = inner.as_mut()
            && body.as_select().is_some()
        {
            query.body = body.clone();
        }
        let outer_ctes = self.ctes.len();
        query.with.iter_mut().try_for_each(|with| self.with(with))?;
        let outputs = match query.body.as_mut() {
            SetExpr::Select(select) => self.select(select, &mut query.order_by, is_result)?,
            body => {
                let outputs = self.body(body)?;
                self.order_result(&mut query.order_by, &outputs)?;
                outputs
            }
        };
        self.in_new_level(Clause::Limit, |binder| {
            each_expr(&mut query.limit_clause, &mut |count| binder.expr_of_type(count, &BIGINT))?;
            each_expr(&mut query.fetch, &mut |count| binder.expr_of_type(count, &BIGINT))
        })?;
        self.ctes.truncate(outer_ctes);
        Ok(outputs)
    }

    pub(super) fn body(&mut self, body: &mut SetExpr) -> Result<Vec<Output>> {
        match body {
            SetExpr::Select(select) => self.select(select, &mut None, false),
            SetExpr::Query(query) => self.query(query, false),
            SetExpr::Values(values) => self.in_new_level(Clause::Values, |binder| binder.values(values)),
            SetExpr::SetOperation { .. } => self.set_operation(body),
            _ => {
                Err(Reason::FeatureNotSupported.error("a statement inside a query is not supported: SQL only reads here, so write SELECT"))
            }
        }
    }

    fn values(&mut self, values: &mut Values) -> Result<Vec<Output>> {
        for row in &mut values.rows {
            self.row(&mut row.content)?;
        }
        let width = values.rows.first().map_or(0, |row| row.len());
        if values.rows.iter().any(|row| row.len() != width) {
            return Err(Reason::SyntaxError.error("the rows of VALUES differ in length: give each row the same number of values"));
        }
        let column = |at: usize| {
            let mut cells: Vec<&mut Expr> = values.rows.iter_mut().map(|row| &mut row.content[at]).collect();
            let ty = Type::common(cells.iter().map(|cell| self.type_of(cell))).or_text();
            let ty = if self.convert(&mut cells, &ty, Context::Argument)? { ty } else { Type::Undetermined };
            Ok(Output { is_record: cells.iter().any(|cell| self.is_record(cell)), ..Output::new(&format!("column{}", at + 1), ty) })
        };
        (0..width).map(column).collect()
    }

    /// Binds a chain of set operations, which can be thousands deep, without recursion.
    fn set_operation(&mut self, body: &mut SetExpr) -> Result<Vec<Output>> {
        let (mut pending, mut operands) = (vec![(body, false)], Vec::new());
        let mut by_name = Vec::new();
        let is_operand = std::mem::replace(&mut self.level_mut().binds_operands, true);
        while let Some((body, is_by_name)) = pending.pop() {
            if let SetExpr::SetOperation { left, right, set_quantifier, .. } = body {
                use SetQuantifier::{AllByName, ByName, DistinctByName};
                pending.extend([(right.as_mut(), matches!(set_quantifier, ByName | AllByName | DistinctByName)), (left, is_by_name)]);
            } else if is_by_name {
                by_name.extend(self.body(body)?);
            } else {
                let outputs = self.body(body)?;
                operands.extend(by_name.is_empty().then_some((body, outputs)));
            }
        }
        self.level_mut().binds_operands = is_operand;
        let mut outputs = self.unite(&mut operands)?;
        for added in by_name {
            match outputs.iter_mut().find(|output| output.planned == added.planned) {
                Some(output) => output.ty = Type::common([output.ty.clone(), added.ty.or_text()]),
                None => outputs.push(added),
            }
        }
        Ok(outputs)
    }

    /// Gives the columns of bound operands their common types. The first operand names the result.
    pub(super) fn unite(&mut self, operands: &mut [(&mut SetExpr, Vec<Output>)]) -> Result<Vec<Output>> {
        let mut united = operands.first().map(|(_, outputs)| outputs.clone()).unwrap_or_default();
        if let Some((_, other)) = operands.iter().find(|(_, outputs)| outputs.len() != united.len()) {
            return Err(Reason::SyntaxError.error(format!(
                "the queries of a UNION, INTERSECT or EXCEPT have a different number of columns, {} and {}: give each the same number",
                united.len(),
                other.len()
            )));
        }
        for at in 0..united.len() {
            check_row_types(
                operands.iter().map(|(_, outputs)| &outputs[at]).filter(|output| output.is_record).map(|output| output.ty.clone()),
            )?;
            let ty = Type::common(operands.iter().map(|(_, outputs)| outputs[at].ty.clone())).or_text();
            let mut values: Vec<&mut Expr> = operands.iter_mut().filter_map(|(body, _)| selected(body, at)).collect();
            united[at].ty = if self.convert(&mut values, &ty, Context::SetOperation)? { ty } else { Type::Text };
            united[at].label = united[at].planned.clone();
            let is_taken = |name: &str| united[..at].iter().any(|other| other.result_name.as_ref().unwrap_or(&other.planned) == name);
            united[at].result_name = united[at].result_name.as_ref().map(|name| unique(name, '_', 1, is_taken));
        }
        Ok(united)
    }
}

/// The expression of a column, if the operand of a set operation is one `SELECT`.
fn selected(body: &mut SetExpr, at: usize) -> Option<&mut Expr> {
    match body {
        SetExpr::Select(select) => item_expr(select.projection.get_mut(at)?),
        SetExpr::Query(query) => selected(&mut query.body, at),
        _ => None,
    }
}
