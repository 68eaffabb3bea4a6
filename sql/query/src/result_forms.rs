//! Result forms: how decimals, intervals and type names are written in the JSON and CSV result of a query.
//!
//! A request with a SQL version gets the forms of that version. A request without one can come from a client of release 0.1.0,
//! which reads the result of `round(x::numeric, 2)` as a string and that of `19.99` as a number. Both are decimals under version 2,
//! so the version 1 plan of the statement tells them apart.

use crate::session::plan;
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{ParamValues, ScalarValue};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_dialect::SqlVersion;
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::HashSet;

/// The names of decimal types in casts and in `arrow_cast`.
const DECIMAL_TYPES: [&str; 9] =
    ["numeric", "decimal", "dec", "bignumeric", "bigdecimal", "decimal32", "decimal64", "decimal128", "decimal256"];

/// The forms of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResultForms {
    /// Those of release 0.1.0: decimals are strings, and intervals and type names are Arrow's.
    V1,
    /// Decimals are numbers, intervals are ISO 8601, and type names are those of table schemas.
    V2,
    /// As [`Self::V2`], but a decimal is a string where these version 1 types of the columns have a decimal too.
    Unversioned(Vec<DataType>),
}

impl From<SqlVersion> for ResultForms {
    fn from(version: SqlVersion) -> Self {
        if version.is_v1() { Self::V1 } else { Self::V2 }
    }
}

impl ResultForms {
    /// Whether a statement without a version needs [`Self::unversioned`]. Any other has the forms [`Self::V2`].
    ///
    /// A type name in a comment or a string counts too. That only costs a plan.
    #[must_use]
    pub fn needs_v1_plan(sql: &str, result: &Schema) -> bool {
        let is_decimal_type = |word: &str| DECIMAL_TYPES.iter().any(|name| word.eq_ignore_ascii_case(name));
        result.fields().iter().any(|field| has_decimal(field.data_type()))
            && sql.split(|c: char| !c.is_alphanumeric() && c != '_').any(is_decimal_type)
    }

    /// The forms of the version 2 `result` of a statement without a version. `v1` is a version 1 session with the same tables.
    ///
    /// The statement is planned, and neither optimized nor run. The forms are [`Self::V2`] if release 0.1.0 could not have run it:
    /// it does not plan, or it reads a stored decimal column.
    pub async fn unversioned(v1: &SessionState, sql: &str, params: Vec<ScalarValue>, result: &Schema) -> Self {
        let Ok(planned) = plan(v1, sql).await else { return Self::V2 };
        if reads_stored_decimal(&planned).unwrap_or(true) {
            return Self::V2;
        }
        let Ok(planned) = coerced(v1, planned, params) else { return Self::V2 };
        let types: Vec<_> = planned.schema().fields().iter().map(|field| field.data_type().clone()).collect();
        if types.len() == result.fields().len() { Self::Unversioned(types) } else { Self::V2 }
    }

    /// The form of the column at `index`.
    #[must_use]
    pub fn column(&self, index: usize) -> ValueForm<'_> {
        match self {
            Self::V1 => ValueForm::V1,
            Self::V2 => ValueForm::V2,
            Self::Unversioned(types) => types.get(index).map_or(ValueForm::V2, ValueForm::Unversioned),
        }
    }
}

/// The form of one column, or of a part of a nested column. See [`ResultForms`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueForm<'a> {
    /// That of release 0.1.0.
    V1,
    /// That of SQL version 2.
    V2,
    /// That of SQL version 2, for a value that has this type under version 1.
    Unversioned(&'a DataType),
}

impl ValueForm<'_> {
    /// Whether this is [`Self::V1`].
    #[must_use]
    pub fn is_v1(self) -> bool {
        matches!(self, Self::V1)
    }

    /// Whether a decimal is a JSON string.
    #[must_use]
    pub fn quotes_decimals(self) -> bool {
        match self {
            Self::V1 => true,
            Self::V2 => false,
            Self::Unversioned(ty) => has_decimal(ty),
        }
    }

    /// The form of a struct's member at `index`. The elements of a list and the entries of a map are at index 0.
    #[must_use]
    pub fn child(self, index: usize) -> Self {
        match self {
            Self::Unversioned(DataType::Struct(fields)) => fields.get(index).map_or(Self::V2, |field| Self::Unversioned(field.data_type())),
            Self::Unversioned(ty) => element(ty).map_or(Self::V2, Self::Unversioned),
            Self::V1 | Self::V2 => self,
        }
    }
}

/// The type of the elements of a list, or of the entries of a map.
fn element(ty: &DataType) -> Option<&DataType> {
    match ty {
        DataType::List(inner) | DataType::LargeList(inner) | DataType::FixedSizeList(inner, _) | DataType::Map(inner, _) => {
            Some(inner.data_type())
        }
        _ => None,
    }
}

fn has_decimal(ty: &DataType) -> bool {
    match ty {
        DataType::Decimal32(..) | DataType::Decimal64(..) | DataType::Decimal128(..) | DataType::Decimal256(..) => true,
        DataType::Struct(fields) => fields.iter().any(|field| has_decimal(field.data_type())),
        DataType::Dictionary(_, values) => has_decimal(values),
        _ => element(ty).is_some_and(has_decimal),
    }
}

/// The plan with its final column types, which parameters and the branches of a union can change.
fn coerced(session: &SessionState, mut plan: LogicalPlan, params: Vec<ScalarValue>) -> Result<LogicalPlan> {
    if !params.is_empty() {
        plan = plan.with_param_values(ParamValues::from(params))?;
    }
    session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {})
}

/// Whether an expression names a decimal column of a scanned table. The scans of a plan that is not optimized have every column.
fn reads_stored_decimal(plan: &LogicalPlan) -> Result<bool> {
    let mut stored: HashSet<String> = HashSet::new();
    plan.apply_plans(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let decimals = scan.projected_schema.fields().iter().filter(|field| has_decimal(field.data_type()));
            stored.extend(decimals.map(|field| field.name().clone()));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    // An alias in a select list has no relation.
    let is_stored = |expr: &Expr| match expr {
        Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => column.relation.is_some() && stored.contains(&column.name),
        _ => false,
    };
    let mut found = false;
    plan.apply_plans(|node| {
        node.apply_exprs(|expr| {
            found |= expr.exists(|part| Ok(is_stored(part)))?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::{run, versioned_session_with};
    use datafusion::arrow::datatypes::Field;
    use datafusion::catalog::TableProvider;
    use datafusion::datasource::MemTable;
    use std::sync::Arc;

    fn session(version: SqlVersion) -> SessionState {
        let fields = vec![Field::new("x", DataType::Float64, true), Field::new("price", DataType::Decimal128(5, 2), true)];
        let table: Arc<dyn TableProvider> = Arc::new(MemTable::try_new(Arc::new(Schema::new(fields)), vec![Vec::new()]).unwrap());
        versioned_session_with(version, vec![("d.t".to_owned(), table)]).unwrap().state()
    }

    #[tokio::test]
    async fn only_decimals_of_version_1_stay_strings() {
        let (v1, v2) = (session(SqlVersion::V1), session(SqlVersion::V2));
        for (sql, expected) in [
            ("select round(x::numeric, 2) as a, 19.99 as b from d.t", vec![true, false]),
            ("select CAST(x AS DECIMAL(5, 2)) as price from d.t order by price", vec![true]),
            ("select 1.5::decimal(5, 2) * 2.5 as a", vec![false]),
            ("select 1 as a union all select 2::decimal(5, 2)", vec![true]),
            ("select x::decimal(5, 2) as a, price from d.t", vec![false, false]),
            ("select x::decimal(5, 2) as a from d.t where x in (select price::float8 from d.t)", vec![false]),
        ] {
            let result = run(v2.clone(), sql, Vec::new()).await.unwrap().schema();
            assert!(ResultForms::needs_v1_plan(sql, &result), "{sql}");
            let forms = ResultForms::unversioned(&v1, sql, Vec::new(), &result).await;
            let quoted: Vec<_> = (0..result.fields().len()).map(|i| forms.column(i).quotes_decimals()).collect();
            assert_eq!(quoted, expected, "{sql}");
        }
    }

    #[tokio::test]
    async fn a_statement_that_version_1_cannot_plan_has_numbers() {
        let result = Schema::new(vec![Field::new("a", DataType::Decimal128(5, 2), true)]);
        let forms = ResultForms::unversioned(&session(SqlVersion::V1), "select frobnicate(1::numeric) as a", Vec::new(), &result).await;
        assert_eq!(forms, ResultForms::V2);
    }

    #[test]
    fn a_second_plan_needs_a_decimal_column_and_a_decimal_type_name() {
        let result = |ty: DataType| Schema::new(vec![Field::new("a", ty, true)]);
        let decimals = result(DataType::new_list(DataType::Decimal128(5, 2), true));
        assert!(ResultForms::needs_v1_plan("select [x::Numeric(5, 2)] from d.t", &decimals));
        assert!(!ResultForms::needs_v1_plan("select [19.99] as numeric_values", &decimals));
        assert!(!ResultForms::needs_v1_plan("select x::numeric::text from d.t", &result(DataType::Utf8)));
    }
}
