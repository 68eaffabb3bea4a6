//! Deviations that depend on whether a value is text: PostgreSQL rejects the type of an operand, or prints it differently.

use crate::trace::{Scope, Source, Step, call, is_text, literal_text, text_operands, traces_column};
use common::value::{is_json, is_uuid};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::collections::BTreeSet;

/// The alias of the subquery in `SET (a, b) = (SELECT …)`. The number of assigned columns follows it.
pub const ASSIGNED_ROW: &str = "$assigned";

/// The type of a value before analysis.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Text,
    /// A quoted literal with a digit, which the analysis converts if it is beside a timestamp.
    Digits,
    Json,
    Uuid,
    Temporal,
    /// A number or a boolean.
    Number,
}

impl Kind {
    fn of(field: &Field) -> Option<Self> {
        match field.data_type() {
            ty if ty.is_temporal() => Some(Self::Temporal),
            ty if ty.is_numeric() || *ty == DataType::Boolean => Some(Self::Number),
            ty if !is_text(ty) => None,
            _ if is_json(field) => Some(Self::Json),
            _ if is_uuid(field) => Some(Self::Uuid),
            _ => Some(Self::Text),
        }
    }

    fn of_expr(expr: &Expr, scope: &Scope<'_>) -> Option<Self> {
        scope.field_of(expr).and_then(|field| Self::of(&field))
    }

    /// The kind of an expression that computes its value. `None` if only the analysis can tell.
    fn computed(expr: &Expr, scope: &Scope<'_>) -> Option<Self> {
        if let Some(text) = literal_text(expr) {
            let kind = if text.contains(|c: char| c.is_ascii_digit()) { Self::Digits } else { Self::Text };
            return text.trim().parse::<f64>().is_err().then_some(kind);
        }
        match (expr, Self::of_expr(expr, scope)?) {
            // Until the analysis, a cast to text keeps the mark of its operand.
            (Expr::Cast(_) | Expr::TryCast(_), Self::Text | Self::Json | Self::Uuid) => Some(Self::Text),
            (_, Self::Text) if call(expr).is_some_and(|(name, _)| name.ends_with("_text")) => Some(Self::Text),
            (_, Self::Text) if scope.traces(expr, may_pass_mark) => None,
            (_, kind) => Some(kind),
        }
    }
}

/// Finds a source from which the analysis can give a text the mark of JSON or of a UUID.
fn may_pass_mark(source: Source<'_>) -> Step {
    match source {
        Source::Computed(Expr::Placeholder(_) | Expr::OuterReferenceColumn(..), _) | Source::Unnested => Step::Found,
        Source::Computed(expr, _) if matches!(call(expr), Some(("uuid", _))) => Step::Found,
        Source::Computed(expr, scope) if matches!(Kind::of_expr(expr, scope), Some(Kind::Json | Kind::Uuid)) => Step::Found,
        Source::Computed(expr, scope) if scope.type_of(expr).is_nested() => Step::Found,
        _ => Step::Follow,
    }
}

/// The kinds of the values that reach an expression unchanged. Before analysis, a `CASE` or a union has the type of its first branch.
#[derive(Default)]
struct Origins {
    kinds: BTreeSet<Kind>,
    /// The kind of the column that is being followed.
    column: Option<Kind>,
    /// Whether a value is JSON in a column without a SQL type.
    has_raw_json: bool,
}

impl Origins {
    fn of(expr: &Expr, scope: &Scope<'_>) -> Self {
        let mut origins = Self::default();
        scope.traces(expr, |source| origins.visit(source));
        origins
    }

    fn visit(&mut self, source: Source<'_>) -> Step {
        let column = self.column.take();
        match source {
            Source::Computed(expr @ Expr::Column(_), scope) => self.column = Kind::of_expr(expr, scope),
            Source::Computed(Expr::Alias(_) | Expr::Case(_) | Expr::ScalarSubquery(_), _) | Source::Branches => {}
            Source::Computed(expr, scope) => {
                self.kinds.extend(Kind::computed(expr, scope));
                return Step::Stop;
            }
            Source::Stored { ty, .. } => {
                self.has_raw_json |= ty.is_none() && column == Some(Kind::Json);
                self.kinds.extend(column);
            }
            Source::Unnested => return Step::Stop,
        }
        Step::Follow
    }

    fn has(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    fn are_mixed(&self) -> bool {
        let has_text = self.has(Kind::Text) || (self.has(Kind::Digits) && !self.has(Kind::Temporal));
        has_text && self.kinds.iter().any(|kind| !matches!(kind, Kind::Text | Kind::Digits))
    }
}

/// Whether branches differ in their kinds. Tracing the others would only cost time.
fn differ(kinds: impl Iterator<Item = Option<Kind>>) -> bool {
    let kinds: BTreeSet<Kind> = kinds.flatten().collect();
    kinds.len() > 1 && kinds.iter().any(|kind| matches!(kind, Kind::Text | Kind::Json | Kind::Uuid))
}

pub(super) fn node_rule(scope: &Scope<'_>) -> Option<&'static str> {
    let width = scope.node.schema().fields().len();
    match scope.node {
        LogicalPlan::Union(union) => {
            let is_mixed = |at: usize| {
                let mut origins = Origins::default();
                if differ(union.inputs.iter().map(|input| input.schema().fields().get(at).and_then(|field| Kind::of(field)))) {
                    traces_column(scope.node, at, &mut |source| origins.visit(source));
                }
                origins.are_mixed()
            };
            (0..width).any(is_mixed).then_some("mixed-types")
        }
        LogicalPlan::SubqueryAlias(alias) => {
            // The binder appends `#2` to a name that is taken.
            let assigned: usize = alias.alias.table().strip_prefix(ASSIGNED_ROW)?.split('#').next()?.parse().ok()?;
            (width > assigned).then_some("surplus-columns")
        }
        _ => None,
    }
}

/// The document of which a value is a part, or else the value.
fn whole_document(mut value: &Expr) -> &Expr {
    while let Some(("json_get" | "json_get_path", [document, _])) = call(value) {
        value = document;
    }
    value
}

/// `concatenated` has the quoted literals that are written beside `||`.
pub(super) fn rule(expr: &Expr, scope: &Scope<'_>, concatenated: &BTreeSet<String>) -> Option<&'static str> {
    let is = |value: &Expr, kind: Kind| Kind::of_expr(value, scope) == Some(kind);
    if text_operands(expr).iter().any(|value| is(value, Kind::Json) && Origins::of(whole_document(value), scope).has_raw_json) {
        return Some("jsonb-text");
    }
    match (expr, call(expr)) {
        (Expr::Case(case), _) => {
            let results = case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref());
            (differ(results.map(|result| Kind::of_expr(result, scope))) && Origins::of(expr, scope).are_mixed()).then_some("mixed-types")
        }
        (Expr::Cast(cast), _) if *cast.field.data_type() == DataType::Boolean => {
            (is(&cast.expr, Kind::Json) && Origins::of(&cast.expr, scope).has(Kind::Json)).then_some("json-boolean")
        }
        (_, Some(("json_get" | "json_get_text" | "json_get_path" | "json_get_path_text", [value, _]))) if is(value, Kind::Text) => {
            let origins = Origins::of(value, scope);
            (origins.has(Kind::Text) && !origins.has(Kind::Json)).then_some("text-as-json")
        }
        (_, Some(("array_append", [_, element]) | ("array_prepend", [element, _]))) => {
            concatenated.contains(literal_text(element)?).then_some("literal-append")
        }
        _ => None,
    }
}
