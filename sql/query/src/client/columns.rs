//! Result columns as PostgreSQL presents them: `count` for `count(*)`, `?column?` for `a + b`, and names that may repeat.

use super::options::NOTICES_KEY;
use super::types::{PgType, Scalar};
use common::schema::SqlType;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::{Column, Result};
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr as PlanExpr, LogicalPlan, Projection};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, SelectItem, SetExpr};
use sql_dialect::Deviation;
use sql_dialect::client::{IntegerType, integer_type};
use sql_dialect::declared::{result_type, stored_result_type};
use sql_dialect::resolve::{ResultColumn, column_name};
use std::sync::Arc;

/// Clients read these values as bigints, so their type stays.
const WIDE_INTEGER: &str =
    "a result of generate_series, date - date or the like has a wider type than in PostgreSQL: cast it [integer-type]";

/// What a client learns of a statement besides the Arrow types of its result.
#[derive(Clone, Debug)]
pub(super) struct Presentation {
    pub labels: Vec<Label>,
    pub deviations: Vec<Deviation>,
}

/// What the syntax says about one column.
#[derive(Clone, Debug)]
pub(super) struct Label {
    name: String,
    /// The type of an outermost cast, or `json` for a function that does not normalize.
    written: Option<PgType>,
    is_computed: bool,
}

/// The labels of a statement's select list, with `None` for a wildcard. Binding arguments and session values changes that list.
pub(super) fn written_items(statement: &Statement) -> Vec<Option<Label>> {
    let Statement::Statement(statement) = statement else { return Vec::new() };
    let ast::Statement::Query(query) = &**statement else { return Vec::new() };
    select_list(&query.body).iter().map(label).collect()
}

/// One label for each column. A wildcard has an unknown width, so the written items are matched from both ends.
pub(super) fn labels(items: &[Option<Label>], columns: &[ResultColumn]) -> Vec<Label> {
    let mut labels: Vec<_> = columns.iter().map(|column| Label { name: column.name.clone(), written: None, is_computed: false }).collect();
    if items.len() == labels.len() || items.iter().any(Option::is_none) {
        labels.iter_mut().zip(items.iter().map_while(Option::as_ref)).for_each(|(label, item)| label.clone_from(item));
        labels.iter_mut().rev().zip(items.iter().rev().map_while(Option::as_ref)).for_each(|(label, item)| label.clone_from(item));
    }
    labels
}

/// The notice for a result that has rows in a column. It concerns only the protocol, so it is no lint rule.
pub(super) fn row_notice(plan: &LogicalPlan) -> Option<Deviation> {
    let message = "a row is sent as text or jsonb, and as a record in PostgreSQL: cast it to text, or write to_jsonb";
    let has_rows = plan.schema().fields().iter().any(|field| matches!(field.data_type(), DataType::Struct(_)));
    has_rows.then_some(Deviation { rule: "row-type", message })
}

/// Turns the columns that hold rows into PostgreSQL's text for them, such as `(1,ann)`.
pub(super) fn records_as_text(plan: LogicalPlan, columns: &[ResultColumn], session: &SessionState) -> Result<LogicalPlan> {
    if !columns.iter().any(|column| column.is_record) {
        return Ok(plan);
    }
    let text = session.udf("text_out")?;
    let values = plan.schema().columns().into_iter().zip(columns).map(|(column, described)| match described.is_record {
        true => text.call(vec![PlanExpr::Column(column.clone())]).alias_qualified(column.relation, column.name),
        false => PlanExpr::Column(column),
    });
    Projection::try_new(values.collect(), Arc::new(plan)).map(LogicalPlan::Projection)
}

fn select_list(mut body: &SetExpr) -> &[SelectItem] {
    loop {
        body = match body {
            SetExpr::Select(select) => return &select.projection,
            SetExpr::Query(query) => &query.body,
            SetExpr::SetOperation { left, .. } => left,
            _ => return &[],
        };
    }
}

fn label(item: &SelectItem) -> Option<Label> {
    let (SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr)) = item else { return None };
    let name = column_name(item)?;
    Some(Label { name, written: written_type(expr), is_computed: !matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) })
}

fn written_type(expr: &Expr) -> Option<PgType> {
    match expr {
        Expr::Cast { data_type, .. } => PgType::named(&data_type.to_string()),
        Expr::Function(call) => call
            .name
            .0
            .last()?
            .as_ident()
            .map(normalized)
            .filter(|name| name.starts_with("json_") || name.ends_with("_json"))
            .map(|_| Scalar::Json.into()),
        _ => None,
    }
}

pub(super) fn normalized(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

/// The columns of `result` with their names and types. `plan` has not been analyzed.
pub(super) fn present(Presentation { labels, deviations }: &Presentation, plan: &LogicalPlan, result: &Schema) -> Schema {
    let column = |(at, field): (usize, &FieldRef)| {
        let named = Field::clone(field).with_name(labels.get(at).map_or(field.name(), |label| &label.name)).with_nullable(true);
        let named = result_type(plan, at, field).into_iter().fold(named, |named, ty| ty.mark(named));
        match exact_type(field, labels.get(at), plan, at) {
            Some(scalar) => PgType::from(scalar).mark(named),
            None => named,
        }
    };
    let mut schema = Schema::new(result.fields().iter().enumerate().map(column).collect::<Vec<_>>());
    let is_wide = |(at, field): (usize, &FieldRef)| {
        *field.data_type() == DataType::Int64 && SqlType::of_field(field) != stored_result_type(plan, at, field)
    };
    let wide = schema.fields().iter().enumerate().any(is_wide).then_some(WIDE_INTEGER);
    schema.metadata.extend(notices_entry(deviations, wide));
    schema
}

/// The entry of a schema's metadata that has the notices, if there are any.
pub(super) fn notices_entry(deviations: &[Deviation], other: Option<&str>) -> Option<(String, String)> {
    let notices = deviations.iter().map(|found| format!("{} [{}]", found.message, found.rule)).chain(other.map(str::to_owned));
    notices.reduce(|all, next| format!("{all}\n{next}")).map(|text| (NOTICES_KEY.to_owned(), text))
}

/// Whether a column comes from a cast to a type without a mark. Until analysis, that has the mark of its operand.
fn is_plain_cast(mut plan: &LogicalPlan, mut at: usize) -> bool {
    loop {
        let column = match plan {
            LogicalPlan::Projection(projection) => match projection.expr[at].clone().unalias_nested().data {
                PlanExpr::Column(column) => Some(column),
                other => return matches!(other, PlanExpr::Cast(cast) if cast.field.metadata().is_empty()),
            },
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => None,
            _ => Some(Column::from(plan.schema().qualified_field(at))),
        };
        let position = |input: &LogicalPlan| column.as_ref().map_or(Some(at), |column| input.schema().maybe_index_of_column(column));
        let Some(source) = plan.inputs().into_iter().find_map(|input| Some((input, position(input)?))) else { return false };
        (plan, at) = source;
    }
}

/// The type of a column, where its Arrow type stands for several of PostgreSQL's.
fn exact_type(field: &Field, label: Option<&Label>, plan: &LogicalPlan, at: usize) -> Option<Scalar> {
    let written = label.and_then(|label| label.written).filter(|ty| !ty.is_array).map(|ty| ty.scalar);
    // The optimizer drops the metadata of a constant that it folds.
    let planned = PgType::of_field(plan.schema().fields().get(at)?).scalar;
    match field.data_type() {
        DataType::Int64 => match integer_type(plan, at) {
            IntegerType::Integer => Some(Scalar::Int4),
            IntegerType::Bigint => None,
            IntegerType::Numeric => Some(Scalar::Numeric),
        },
        DataType::Decimal128(..) => label?.is_computed.then_some(Scalar::Numeric),
        DataType::Utf8 | DataType::Utf8View => match (written, planned) {
            (Some(Scalar::Text), _) | (Some(Scalar::Json), Scalar::Jsonb) => written,
            (_, Scalar::Jsonb | Scalar::Uuid) if !is_plain_cast(plan, at) => Some(planned),
            _ => None,
        },
        _ => None,
    }
}
