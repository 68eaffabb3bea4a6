//! The text of `jsonb` columns. Only SQL normalizes what it writes, so a stored document is normalized where its text shows.

use super::results::stored_jsonb;
use crate::numeric::rewrite_expressions;
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::trace::{Scope, Source, Step, is_text, json_operands, text_operands};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, Operator, TryCast};
use std::collections::HashMap;

/// The functions that give a part as text, each with the one that gives it as JSON. Only that part is normalized.
const EXTRACTING: [(&str, &str); 4] = [
    ("json_extract_path_text", "json_extract_path"),
    ("json_extract_string", "json_extract"),
    ("json_get_path_text", "json_get_path"),
    ("json_get_text", "json_get"),
];
/// The other functions whose result shows the text of a document, or holds it in a list or a row.
const COPYING: [&str; 11] = [
    "array_append",
    "array_prepend",
    "json_array_elements_text",
    "json_each_keys",
    "json_each_texts",
    "json_each_values",
    "json_in",
    "jsonb_array_elements_text",
    "make_array",
    "named_struct",
    "struct",
];

/// The columns that subqueries refer to, and whether each holds stored `jsonb`.
type OuterColumns = HashMap<Column, bool>;

pub(super) fn rewrite(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    let mut outer = outer_columns(&plan)?;
    let rewritten = plan.transform_plans_down(|node| {
        let mut rewriter = Rewriter { scope: Scope::new(&node), session, outer: &mut outer };
        rewriter.resolve_outer_columns();
        rewrite_expressions(node.clone(), |mut expr| rewriter.convert(&mut expr).map(|changed| Transformed::new_transformed(expr, changed)))
    });
    Ok(rewritten?.data)
}

fn outer_columns(plan: &LogicalPlan) -> Result<OuterColumns> {
    let mut columns = OuterColumns::new();
    plan.apply_plans(|node| {
        node.apply_exprs(|expr| {
            expr.apply(|part| {
                if let Expr::OuterReferenceColumn(_, column) = part {
                    columns.insert(column.clone(), false);
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(columns)
}

/// Each method that takes a mutable expression returns whether it has changed it.
struct Rewriter<'a> {
    scope: Scope<'a>,
    session: &'a SessionState,
    outer: &'a mut OuterColumns,
}

impl Rewriter<'_> {
    /// Traces the outer columns that this node reads. Its subqueries are rewritten after it.
    fn resolve_outer_columns(&mut self) {
        let inputs = self.scope.node.inputs();
        let own = self.outer.keys().filter(|column| inputs.iter().any(|input| input.schema().has_column(column)));
        let traced: Vec<_> = own.map(|column| (column.clone(), self.is_stored(&Expr::Column(column.clone())))).collect();
        self.outer.extend(traced);
    }

    /// Whether a value is a document of a `jsonb` column, or a part of one.
    fn is_stored(&self, value: &Expr) -> bool {
        is_text(&self.scope.type_of(value))
            && self.scope.traces(value, |source| match source {
                Source::Computed(Expr::OuterReferenceColumn(_, column), _) if self.outer.get(column) == Some(&true) => Step::Found,
                other => stored_jsonb(other),
            })
    }

    fn convert(&self, expr: &mut Expr) -> Result<bool> {
        if self.extract(expr)? {
            return Ok(true);
        }
        let prints = !text_operands(expr).is_empty() || !json_operands(expr).is_empty();
        let operands: Vec<&mut Expr> = match expr {
            Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) if prints => vec![&mut **expr],
            Expr::ScalarFunction(call) if prints || COPYING.contains(&call.name()) => call.args.iter_mut().collect(),
            Expr::BinaryExpr(binary) if binary.op == Operator::StringConcat => vec![&mut *binary.left, &mut *binary.right],
            // With `DISTINCT`, the sort key must equal the argument.
            Expr::AggregateFunction(call) if call.func.name() == "array_agg" => {
                call.params.args.iter_mut().chain(call.params.order_by.iter_mut().map(|key| &mut key.expr)).collect()
            }
            Expr::WindowFunction(call) if call.fun.name() == "array_agg" => call.params.args.iter_mut().collect(),
            _ => Vec::new(),
        };
        operands.into_iter().filter(|operand| self.is_stored(operand)).try_fold(false, |_, operand| self.wrap("jsonb_normalized", operand))
    }

    /// Rewrites `j ->> 'a'` to `jsonb_part_text(j -> 'a')`.
    fn extract(&self, expr: &mut Expr) -> Result<bool> {
        let Expr::ScalarFunction(call) = expr else { return Ok(false) };
        let Some((_, as_json)) = EXTRACTING.into_iter().find(|(as_text, _)| *as_text == call.name()) else { return Ok(false) };
        if !call.args.first().is_some_and(|document| self.is_stored(document)) {
            return Ok(false);
        }
        call.func = self.session.udf(as_json)?;
        self.wrap("jsonb_part_text", expr)
    }

    fn wrap(&self, function: &str, expr: &mut Expr) -> Result<bool> {
        *expr = self.session.udf(function)?.call(vec![std::mem::take(expr)]);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use common::schema::SqlType;
    use common::value::{ValueType, arrow_field};
    use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
    use datafusion::arrow::datatypes::Schema;
    use datafusion::arrow::util::display::array_value_to_string;
    use datafusion::datasource::MemTable;
    use datafusion::execution::session_state::SessionState;
    use datafusion::logical_expr::lit;
    use datafusion::prelude::{DataFrame, SessionContext};
    use std::collections::HashMap;
    use std::sync::{Arc, LazyLock};

    const WRITTEN: &str = r#"{"o":{"b":1,"a":[1e1,{"c":2}]},  "s":"x"}"#;
    const PART: &str = r#"{"a": [10, {"c": 2}], "b": 1}"#;

    /// Its table has one document in the `jsonb` column `j`, and in the untyped column `raw`.
    static SESSION: LazyLock<SessionState> = LazyLock::new(|| {
        let schema = Arc::new(Schema::new(["j", "raw"].map(|name| arrow_field(name, ValueType::Json, true)).to_vec()));
        let documents: ArrayRef = Arc::new(StringArray::from(vec![WRITTEN]));
        let rows = RecordBatch::try_new(schema.clone(), vec![documents.clone(), documents]).unwrap();
        let types = HashMap::from([("j".to_owned(), lit(SqlType::Jsonb.to_string()))]);
        let table = MemTable::try_new(schema, vec![vec![rows]]).unwrap().with_column_defaults(types);
        let context = SessionContext::new_with_state(crate::testing::session());
        context.register_table("stored_documents", Arc::new(table)).unwrap();
        context.state()
    });

    /// The first value of a query.
    async fn value(sql: &str) -> String {
        let session = SessionState::clone(&SESSION);
        let statement = crate::parse::parse(&session, &sql.replace("from t", "from stored_documents t")).unwrap();
        let plan = crate::resolve::plan_query(&session, statement, &[]).await.unwrap().plan;
        let batches = DataFrame::new(session, plan).collect().await.unwrap();
        array_value_to_string(batches.iter().find(|batch| batch.num_rows() > 0).unwrap().column(0), 0).unwrap()
    }

    #[tokio::test]
    async fn a_stored_jsonb_is_normalized_where_its_text_shows() {
        for sql in [
            "select j ->> 'o' from t",
            "select j #>> '{o}' from t group by 1",
            "select (j -> 'o')::text from t",
            "select concat(p) from (select coalesce(j -> 'o', '{}') as p from t) q",
            "select (array_agg(j -> 'o'))[1]::text from t",
        ] {
            assert_eq!(value(sql).await, PART, "{sql}");
        }
        assert_eq!(value("select j::text from t").await, format!(r#"{{"o": {PART}, "s": "x"}}"#));
        assert_eq!(value("select j ->> 's' from t").await, "x");
        assert_eq!(value("select max(e) from t, jsonb_array_elements_text(t.j -> 'o' -> 'a') e").await, r#"{"c": 2}"#);
    }

    #[tokio::test]
    async fn a_column_without_a_sql_type_keeps_its_text() {
        assert_eq!(value("select raw::text from t").await, WRITTEN);
    }
}
