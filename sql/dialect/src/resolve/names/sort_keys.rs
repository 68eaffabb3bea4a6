//! Rows in the `ORDER BY` of an aggregate. DataFusion's accumulators skip a null field, which is greater than any value in PostgreSQL.

use crate::resolve::binder::Binder;
use crate::resolve::nodes::{arguments, canonical, is_call_of, literal, row_fields, unnested_mut};
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, FunctionArgumentClause, FunctionArgumentList, OrderByExpr, OrderByOptions, Value,
};

impl Binder<'_> {
    /// Replaces each row among the bound sort keys of a call by its fields. It also removes repeated keys, which DataFusion rejects.
    pub(super) fn flatten_sort_keys(&mut self, list: &mut FunctionArgumentList) {
        // With `DISTINCT`, the keys must be the arguments.
        if list.duplicate_treatment == Some(DuplicateTreatment::Distinct) {
            return;
        }
        for clause in &mut list.clauses {
            let FunctionArgumentClause::OrderBy(keys) = clause else { continue };
            let mut pending: Vec<OrderByExpr> = keys.iter().rev().cloned().collect();
            let mut flat: Vec<OrderByExpr> = Vec::new();
            while let Some(mut key) = pending.pop() {
                if let Some(fields) = self.field_keys(&mut key) {
                    pending.extend(fields.into_iter().rev().filter(|field| literal(&field.expr).is_none()));
                } else if flat.iter().all(|known| canonical(&known.expr) != canonical(&key.expr)) {
                    flat.push(key);
                }
            }
            if !flat.is_empty() {
                *keys = flat;
            }
        }
    }

    /// The keys that sort like `key`, if that is a row. `NULLS FIRST` and `NULLS LAST` place a null row, and not a null field.
    fn field_keys(&self, key: &mut OrderByExpr) -> Option<Vec<OrderByExpr>> {
        let sorted =
            |expr: Expr, asc: Option<bool>| OrderByExpr { expr, options: OrderByOptions { asc, nulls_first: None }, with_fill: None };
        let OrderByOptions { asc, nulls_first } = key.options;
        if let Some(fields) = constructor_fields(&mut key.expr) {
            return Some(fields.into_iter().map(|field| sorted(field, asc)).collect());
        }
        if !self.is_record(&key.expr) {
            return None;
        }
        let fields = self.struct_fields(&key.expr)?;
        let is_null = Expr::IsNotDistinctFrom(Box::new(key.expr.clone()), Box::new(Expr::value(Value::Null)));
        let null_rows = sorted(is_null, Some(!nulls_first.unwrap_or(asc == Some(false))));
        Some(std::iter::once(null_rows).chain(fields.into_iter().map(|field| sorted(field, asc))).collect())
    }
}

/// The fields of a row constructor, or of a whole row that cannot be null.
fn constructor_fields(row: &mut Expr) -> Option<Vec<Expr>> {
    let row = unnested_mut(row);
    if is_call_of(row, &["named_struct"])
        && let Expr::Function(function) = row
    {
        return Some(arguments(function).into_iter().skip(1).step_by(2).map(|field| field.clone()).collect());
    }
    Some(row_fields(row)?.into_iter().map(|field| field.clone()).collect())
}

#[cfg(test)]
mod tests {
    use crate::testing::check;

    #[tokio::test]
    async fn a_null_field_sorts_after_values() {
        let cases = [
            ("(n, id)", "[2, 1, 4, 3]"),
            ("row(n, id) desc nulls last", "[3, 4, 1, 2]"),
            ("(-id, id)", "[4, 3, 2, 1]"),
            ("(1, (n, id)), n", "[2, 1, 4, 3]"),
            ("t", "[2, 1, 4, 3]"),
        ];
        let rows = "(values (1, 1), (-7, 2), (null, 3), (10, 4)) t(n, id)";
        check(&cases.map(|(keys, ids)| (format!("select array_agg(id order by {keys}) from {rows}"), ids))).await;
    }
}
