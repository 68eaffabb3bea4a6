//! The SQL that every release has evaluated alike. A query and its inputs go in, and the first construct outside the list comes out.
//!
//! The list has projections, filters, one grouping, and joins on equal columns, over integers, text, booleans and times. A value of
//! another type may only be passed on. An integer overflow does not count: it was a wrong value, and is now an error.

use common::schema::Table;
use common::value::ValueType;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, CastKind, DataType, Distinct, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr,
    JoinConstraint, JoinOperator, Query, Select, SelectItem, SetExpr, TableAlias, TableFactor, UnaryOperator, Value,
};
use std::collections::BTreeMap;
use std::fmt::Display;

/// The characters of a construct that a reason quotes.
const MAX_QUOTED: usize = 60;

type Checked<T = ()> = Result<T, String>;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Number,
    Text,
    Bool,
    Time,
    Other,
}

#[derive(Default)]
struct Checker {
    /// The columns of all inputs, and the aliases so far. A name with several kinds is [`Kind::Other`].
    names: BTreeMap<String, Kind>,
    /// Whether decimals and floats count as numbers.
    has_fractions: bool,
    selects: usize,
    groupings: usize,
    in_lists: usize,
    has_filter: bool,
    has_having: bool,
    has_outer_join: bool,
    selects_constant: bool,
}

/// Checks a query. `has_fractions`: it ran under SQL version 2, whose decimals and floats have not changed.
pub(super) fn check(sql: &str, inputs: &[Table], has_fractions: bool) -> Checked {
    let parsed = query::session_without_tables().and_then(|session| sql_dialect::parse::parse_as_written(&session.state(), sql));
    let Statement::Statement(statement) = parsed.map_err(|e| e.message)? else { return refuse(sql) };
    let ast::Statement::Query(query) = *statement else { return refuse(sql) };
    let mut checker = Checker { has_fractions, ..Checker::default() };
    for table in inputs {
        for field in table.arrow_schema().fields() {
            let kind = match ValueType::of_field(field) {
                Some(ValueType::Int64) => Kind::Number,
                Some(ValueType::Float64 | ValueType::Decimal { .. }) if has_fractions => Kind::Number,
                Some(ValueType::String) => Kind::Text,
                Some(ValueType::Bool) => Kind::Bool,
                Some(ValueType::Date | ValueType::Timestamp) => Kind::Time,
                _ => Kind::Other,
            };
            checker.declare(field.name(), kind);
        }
    }
    checker.query(&query)?;
    checker.combination().map_or(Ok(()), |what| Err(format!("it has {what}")))
}

fn refuse<T>(construct: impl Display) -> Checked<T> {
    let text = construct.to_string();
    let ending = if text.chars().count() > MAX_QUOTED { "…" } else { "" };
    Err(format!("it has `{}{ending}`", String::from_iter(text.chars().take(MAX_QUOTED))))
}

fn is_literal(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_literal(inner),
        other => matches!(other, Expr::Value(_)),
    }
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

fn text_of(expr: &Expr) -> Option<&str> {
    if let Expr::Value(ast::ValueWithSpan { value: Value::SingleQuotedString(text), .. }) = expr { Some(text) } else { None }
}

fn is_operation(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryOp { op, .. } if *op != BinaryOperator::LongArrow)
}

impl Checker {
    fn declare(&mut self, name: &str, kind: Kind) {
        let known = self.names.entry(name.to_lowercase()).or_insert(kind);
        *known = if *known == kind { kind } else { Kind::Other };
    }

    /// The allowed constructs that DataFusion's optimizer got wrong together.
    fn combination(&self) -> Option<&'static str> {
        Some(match () {
            () if self.groupings > 1 => "more than one grouping",
            () if self.in_lists > 1 => "more than one IN list",
            () if self.has_outer_join && (self.has_filter || self.has_having) => "an outer join and a filter",
            () if self.selects > 1 && self.has_having => "HAVING and a subquery",
            () if self.selects > 1 && self.selects_constant => "a constant column and a subquery",
            () => return None,
        })
    }

    fn query(&mut self, query: &Query) -> Checked {
        let has_clause = query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some() || query.settings.is_some();
        if has_clause || query.with.as_ref().is_some_and(|with| with.recursive) {
            return Err("it has ORDER BY, LIMIT, a recursion or a setting".into());
        }
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            Self::alias(Some(&cte.alias))?;
            self.query(&cte.query)?;
        }
        match query.body.as_ref() {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Query(inner) => self.query(inner),
            SetExpr::SetOperation { op, .. } => refuse(op),
            other => refuse(other),
        }
    }

    fn alias(alias: Option<&TableAlias>) -> Checked {
        alias.filter(|alias| !alias.columns.is_empty()).map_or(Ok(()), refuse)
    }

    fn select(&mut self, select: &Select) -> Checked {
        let ([from], GroupByExpr::Expressions(keys, modifiers)) = (select.from.as_slice(), &select.group_by) else { return refuse(select) };
        let is_distinct = select.distinct.is_some();
        if select.qualify.is_some() || !modifiers.is_empty() || matches!(select.distinct, Some(Distinct::On(_))) {
            return refuse(select);
        }
        self.relation(&from.relation)?;
        from.joins.iter().try_for_each(|join| self.join(join))?;
        select.selection.iter().chain(&select.having).try_for_each(|condition| self.expect(condition, Kind::Bool))?;
        let items: Vec<Kind> = select.projection.iter().map(|item| self.item(item)).collect::<Checked<_>>()?;
        for (item, kind) in select.projection.iter().zip(&items) {
            match item {
                _ if is_distinct && *kind == Kind::Other => return refuse(format!("DISTINCT {item}")),
                SelectItem::ExprWithAlias { alias, .. } => self.declare(&alias.value, *kind),
                _ => {}
            }
        }
        for key in keys {
            let kind = match key.to_string().parse::<usize>() {
                Ok(position) => items.get(position.wrapping_sub(1)).copied().unwrap_or(Kind::Other),
                Err(_) => self.kind(key)?,
            };
            if kind == Kind::Other {
                return refuse(format!("GROUP BY {key}"));
            }
        }
        self.selects += 1;
        self.groupings += usize::from(is_distinct) + usize::from(!keys.is_empty());
        self.has_filter |= select.selection.is_some();
        self.has_having |= select.having.is_some();
        Ok(())
    }

    fn item(&mut self, item: &SelectItem) -> Checked<Kind> {
        match item {
            SelectItem::UnnamedExpr(expr) if is_column(expr) => self.kind(expr),
            SelectItem::ExprWithAlias { expr, .. } => {
                self.selects_constant |= is_literal(expr);
                self.kind(expr)
            }
            SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) if options.to_string().is_empty() => Ok(Kind::Other),
            other => refuse(other),
        }
    }

    fn relation(&mut self, relation: &TableFactor) -> Checked {
        match relation {
            TableFactor::Table { alias, args: None, .. } => Self::alias(alias.as_ref()),
            TableFactor::Derived { lateral: false, subquery, alias, .. } => Self::alias(alias.as_ref()).and_then(|()| self.query(subquery)),
            other => refuse(other),
        }
    }

    fn join(&mut self, join: &ast::Join) -> Checked {
        use JoinOperator::{Inner, Join, Left, LeftOuter};
        let (Join(constraint) | Inner(constraint) | Left(constraint) | LeftOuter(constraint)) = &join.join_operator else {
            return refuse(join.to_string().trim());
        };
        let JoinConstraint::On(condition) = constraint else { return refuse(join.to_string().trim()) };
        self.has_outer_join |= matches!(join.join_operator, Left(_) | LeftOuter(_));
        self.relation(&join.relation)?;
        self.join_keys(condition)
    }

    fn join_keys(&mut self, condition: &Expr) -> Checked {
        match condition {
            Expr::Nested(inner) => self.join_keys(inner),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => self.join_keys(left).and_then(|()| self.join_keys(right)),
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } if is_column(left) && is_column(right) => self.kind(condition).map(drop),
            other => refuse(other),
        }
    }

    fn expect(&mut self, expr: &Expr, kind: Kind) -> Checked {
        let is_day = text_of(expr).is_some_and(|text| text.len() == "2026-01-01".len() && common::time::Micros::parse(text).is_ok());
        if kind != Kind::Other && ((kind == Kind::Time && is_day) || self.kind(expr)? == kind) { Ok(()) } else { refuse(expr) }
    }

    /// The kind that all these values have.
    fn common<'a>(&mut self, whole: &Expr, first: &Expr, others: impl IntoIterator<Item = &'a Expr>) -> Checked<Kind> {
        let kind = self.kind(first)?;
        let is_same = kind != Kind::Other && others.into_iter().all(|other| self.expect(other, kind).is_ok());
        if is_same { Ok(kind) } else { refuse(whole) }
    }

    fn compared<'a>(&mut self, whole: &Expr, first: &Expr, others: impl IntoIterator<Item = &'a Expr>) -> Checked<Kind> {
        if is_literal(first) || is_operation(first) { refuse(whole) } else { self.common(whole, first, others).map(|_| Kind::Bool) }
    }

    fn kind(&mut self, expr: &Expr) -> Checked<Kind> {
        match expr {
            Expr::Identifier(name) => self.names.get(&name.value.to_lowercase()).copied().map_or_else(|| refuse(expr), Ok),
            Expr::CompoundIdentifier(path) if path.len() == 2 => self.kind(&Expr::Identifier(path[1].clone())),
            Expr::Value(literal) => match &literal.value {
                Value::Number(digits, _) if self.has_fractions || digits.parse::<i64>().is_ok() => Ok(Kind::Number),
                Value::SingleQuotedString(_) => Ok(Kind::Text),
                Value::Boolean(_) => Ok(Kind::Bool),
                // The ends of a window, or the time of a run.
                Value::Placeholder(_) => Ok(Kind::Time),
                _ => refuse(expr),
            },
            Expr::Nested(inner) => self.kind(inner),
            Expr::UnaryOp { op: UnaryOperator::Not, expr: inner } => self.expect(inner, Kind::Bool).map(|()| Kind::Bool),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => self.expect(inner, Kind::Number).map(|()| Kind::Number),
            Expr::IsNull(inner) | Expr::IsNotNull(inner) if is_column(inner) => self.kind(inner).map(|_| Kind::Bool),
            Expr::IsTrue(inner) | Expr::IsNotTrue(inner) | Expr::IsFalse(inner) | Expr::IsNotFalse(inner) if !is_operation(inner) => {
                self.expect(inner, Kind::Bool).map(|()| Kind::Bool)
            }
            Expr::Between { expr: value, low, high, .. } => self.compared(expr, value, [&**low, &**high]),
            Expr::InList { expr: value, list, .. } if list.iter().all(is_literal) => {
                self.in_lists += 1;
                self.compared(expr, value, list)
            }
            Expr::BinaryOp { left, op, right } => self.operation(expr, left, op, right),
            Expr::Case { operand: None, conditions, else_result, .. } if !conditions.is_empty() => {
                conditions.iter().try_for_each(|branch| self.expect(&branch.condition, Kind::Bool))?;
                self.common(expr, &conditions[0].result, conditions[1..].iter().map(|branch| &branch.result).chain(else_result.as_deref()))
            }
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr: inner, data_type: DataType::Date, .. } => {
                self.expect(inner, Kind::Time).map(|()| Kind::Time).or_else(|_| refuse(expr))
            }
            // The validity columns that the compiler adds to an `scd2` query.
            Expr::Cast { kind: CastKind::Cast, expr: inner, data_type: DataType::Timestamp(None, ast::TimezoneInfo::None), .. } => {
                let is_placeholder = ["NULL", "'1970-01-01 00:00:00'"].contains(&inner.to_string().as_str());
                if is_placeholder || (is_column(inner) && self.kind(inner)? == Kind::Time) { Ok(Kind::Time) } else { refuse(expr) }
            }
            Expr::Function(call) => self.call(expr, call),
            _ => refuse(expr),
        }
    }

    fn operation(&mut self, whole: &Expr, left: &Expr, op: &BinaryOperator, right: &Expr) -> Checked<Kind> {
        use BinaryOperator::{And, Eq, Gt, GtEq, LongArrow, Lt, LtEq, Minus, Multiply, NotEq, Or, Plus};
        // Revision 0 ignored an edit of the parentheses between two arithmetic operators.
        let is_simple = |operand: &Expr| !is_operation(operand) && !matches!(operand, Expr::Nested(_));
        match op {
            And | Or => self.expect(left, Kind::Bool).and_then(|()| self.expect(right, Kind::Bool)).map(|()| Kind::Bool),
            Eq | NotEq | Lt | LtEq | Gt | GtEq => self.compared(whole, left, [right]),
            Plus | Minus | Multiply if is_simple(left) && is_simple(right) && self.common(whole, left, [right])? == Kind::Number => {
                Ok(Kind::Number)
            }
            LongArrow if is_column(left) && text_of(right).is_some() => self.kind(left).map(|_| Kind::Text),
            _ => refuse(whole),
        }
    }

    fn call(&mut self, whole: &Expr, call: &Function) -> Checked<Kind> {
        let FunctionArguments::List(list) = &call.args else { return refuse(whole) };
        if call.over.is_some() || call.null_treatment.is_some() || !call.within_group.is_empty() || !list.clauses.is_empty() {
            return refuse(whole);
        }
        call.filter.iter().try_for_each(|condition| self.expect(condition, Kind::Bool))?;
        let (name, mut args) = (call.name.to_string().to_lowercase(), Vec::new());
        for arg in &list.args {
            match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => args.push(value),
                FunctionArg::Unnamed(FunctionArgExpr::Wildcard) if name == "count" => return Ok(Kind::Number),
                _ => return refuse(whole),
            }
        }
        let checked = match (name.as_str(), args.as_slice()) {
            ("count", [value]) if list.duplicate_treatment.is_none() => self.kind(value).map(|_| Kind::Number),
            ("count", [value]) => self.common(whole, value, []).map(|_| Kind::Number),
            ("sum", [value]) => self.expect(value, Kind::Number).map(|()| Kind::Number),
            ("min" | "max" | "coalesce", [first, others @ ..]) => self.common(whole, first, others.iter().copied()),
            ("lower" | "upper", [value]) => self.expect(value, Kind::Text).map(|()| Kind::Text),
            ("date_trunc", [unit, time]) if text_of(unit).is_some() => self.expect(time, Kind::Time).map(|()| Kind::Time),
            _ => refuse(whole),
        };
        checked.or_else(|_| refuse(whole))
    }
}
