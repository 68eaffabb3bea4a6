//! The SQL type of a computed value, in a plan that has not been analyzed.

use crate::numeric::{IntegerType, declared_integer_type};
use crate::temporal::is_wall_clock;
use crate::trace::{Scope, Source, Step, call, rounded_operand, traces_column};
use common::schema::SqlType;
use common::value::{ValueType, is_json};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

/// The functions that return one of the values of their arguments.
const SELECTING: [&str; 10] =
    ["any_value", "coalesce", "exact_name", "first_value", "greatest", "last_value", "least", "max", "min", "mode"];
/// Those that never return their second argument.
const SELECTING_BY: [&str; 5] = ["lag", "lead", "nth_value", "nullif", "percentile_disc"];
/// Those that return a document or its parts as they are stored.
const JSON_PARTS: [&str; 7] =
    ["as_json", "json_array_elements", "json_extract", "json_extract_path", "json_get", "json_get_path", "jsonb_array_elements"];

/// Runs a visitor on the sources of one value.
pub(super) type Trace<'a> = &'a dyn Fn(&mut dyn FnMut(Source<'_>) -> Step) -> bool;

/// The type that clients get for a column. `field` is that of the analyzed plan.
#[must_use]
pub fn result_type(plan: &LogicalPlan, column: usize, field: &Field) -> Option<SqlType> {
    sql_type(plan, column, field, false)
}

/// The type under which a column is stored. A difference of dates, which clients get as a bigint, must remain an `integer`.
#[must_use]
pub fn stored_result_type(plan: &LogicalPlan, column: usize, field: &Field) -> Option<SqlType> {
    sql_type(plan, column, field, true)
}

fn sql_type(plan: &LogicalPlan, at: usize, field: &Field, narrows: bool) -> Option<SqlType> {
    plan.schema().fields().get(at)?;
    let trace: Trace<'_> = &|visit| traces_column(plan, at, visit);
    let fits = |ty: &SqlType| ty.fits(ValueType::of_field(field).unwrap_or(ValueType::String));
    copied(trace).filter(fits).or_else(|| match field.data_type() {
        DataType::Int16 => Some(SqlType::Smallint),
        DataType::Int32 => Some(SqlType::Integer),
        DataType::Int64 => match declared_integer_type(plan, at, narrows) {
            IntegerType::Integer => Some(SqlType::Integer),
            IntegerType::Bigint => None,
            IntegerType::Numeric => Some(SqlType::Numeric(0)),
        },
        DataType::Utf8 if is_json(field) => trace(&mut stored_jsonb).then_some(SqlType::Jsonb),
        DataType::Float32 => Some(SqlType::Real),
        DataType::Time32(_) | DataType::Time64(_) => Some(SqlType::Time(None)),
        DataType::Timestamp(..) => Some(if is_wall_clock(plan, at) { SqlType::Timestamp(None) } else { SqlType::Timestamptz(None) }),
        DataType::Decimal128(_, scale @ 0..) => {
            least_scale(trace).or_else(|| trace(&mut lacks_precision).then_some(scale.unsigned_abs())).map(SqlType::Numeric)
        }
        _ => None,
    })
}

fn is_reference(expr: &Expr) -> bool {
    matches!(expr, Expr::Column(_) | Expr::Alias(_) | Expr::ScalarSubquery(_))
}

/// The one type of the stored columns that a value is a copy of. Arithmetic keeps only a `smallint`.
pub(super) fn copied(trace: Trace<'_>) -> Option<SqlType> {
    use Operator::{Divide, Minus, Modulo, Multiply, Plus};
    let (mut found, mut selectors) = (None, Vec::new());
    let (mut is_compared, mut is_cast, mut is_arithmetic, mut has_literal) = (false, false, false, false);
    let differs = trace(&mut |source| match source {
        Source::Stored { ty: Some(ty), .. } if *found.get_or_insert(ty) == ty => Step::Stop,
        Source::Computed(expr, _) if selectors.contains(&std::ptr::from_ref(expr)) => Step::Stop,
        Source::Computed(expr, _) if is_reference(expr) => Step::Follow,
        Source::Computed(Expr::Literal(value, _), _) if value.is_null() || value.try_as_str().is_some() => {
            has_literal |= !value.data_type().is_null();
            Step::Stop
        }
        Source::Computed(Expr::Cast(cast), _) if matches!(cast.field.data_type(), DataType::Time64(_)) => {
            is_cast = true;
            Step::Follow
        }
        Source::Computed(Expr::Case(_), _) | Source::Branches => Step::Follow,
        Source::Computed(expr, _) => {
            let (name, args) = call(expr).unwrap_or_default();
            let computes = matches!(name, "abs" | "mod")
                || matches!(expr, Expr::Negative(_))
                || matches!(expr, Expr::BinaryExpr(binary) if matches!(binary.op, Plus | Minus | Multiply | Divide | Modulo));
            is_arithmetic |= computes;
            is_compared |= matches!(name, "max" | "min" | "nullif");
            selectors.extend(args.get(1).filter(|_| SELECTING_BY.contains(&name)).map(std::ptr::from_ref));
            if computes || SELECTING.contains(&name) || SELECTING_BY.contains(&name) { Step::Follow } else { Step::Found }
        }
        _ => Step::Found,
    });
    // The `max` of a `varchar` is `text`. A cast of one to `time` is no copy. A literal removes a length or a precision.
    found.filter(|ty| match ty {
        _ if differs => false,
        SqlType::Varchar => !(is_compared || is_cast || is_arithmetic),
        SqlType::Smallint => !(has_literal || is_cast),
        SqlType::Time(_) => !(has_literal || is_arithmetic),
        _ => !(has_literal || is_cast || is_arithmetic),
    })
}

/// Whether an expression chooses between a `char(n)` and other text.
pub(crate) fn loses_padding(expr: &Expr, scope: &Scope<'_>) -> bool {
    let is_padded = |value: &Expr| matches!(copied(&|visit| scope.traces(value, visit)), Some(SqlType::Char(_)));
    let has_padded = match (expr, call(expr)) {
        (Expr::Case(case), _) => case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref()).any(is_padded),
        (_, Some(("coalesce" | "greatest" | "least" | "lag" | "lead", args))) => args.iter().any(is_padded),
        _ => false,
    };
    has_padded && !is_padded(expr)
}

/// The fractional digits that a decimal shows at least, if it comes from a column that is stored with more.
pub(super) fn least_scale(trace: Trace<'_>) -> Option<u8> {
    let mut least = None;
    trace(&mut |source| match source {
        Source::Stored { ty: Some(SqlType::Numeric(scale)), is_exact: false } => {
            least = least.max(Some(scale));
            Step::Stop
        }
        Source::Computed(expr, scope) if !scope.type_of(expr).is_decimal() || rounded_operand(expr).is_some() => Step::Stop,
        _ => Step::Follow,
    });
    least
}

/// Finds a `jsonb` column whose text reaches a value unchanged, as a whole or in parts.
pub(super) fn stored_jsonb(source: Source<'_>) -> Step {
    let passes_text = |name: &str| JSON_PARTS.contains(&name) || SELECTING.contains(&name) || SELECTING_BY.contains(&name);
    match source {
        Source::Stored { ty: Some(SqlType::Jsonb), .. } => Step::Found,
        Source::Computed(expr, _) if is_reference(expr) || call(expr).is_some_and(|(name, _)| passes_text(name)) => Step::Follow,
        Source::Computed(Expr::Case(_), _) | Source::Branches | Source::Unnested => Step::Follow,
        _ => Step::Stop,
    }
}

/// Only a column and a cast give a decimal a precision.
fn lacks_precision(source: Source<'_>) -> Step {
    match source {
        Source::Stored { ty: None, .. } | Source::Computed(Expr::Cast(_), _) => Step::Stop,
        Source::Computed(expr, _) if is_reference(expr) => Step::Follow,
        Source::Branches => Step::Follow,
        _ => Step::Found,
    }
}
