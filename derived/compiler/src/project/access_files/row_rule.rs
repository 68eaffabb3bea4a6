//! The compiler of row policies: a SQL condition goes in, and a [`Condition`] that selects the same rows as `WHERE` comes out.
//!
//! It accepts only tests that cannot fail. A condition has no negation and no unknown result, so both are pushed down to the tests.

use super::constant::Constant;
use access_policy::{Condition, Operator, RowRule};
use common::predicate::Comparison;
use common::schema::Table;
use common::value::ValueType;
use common::value::text::shown;
use common::{Error, Result};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value, ValueWithSpan};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use sql_dialect::WarehouseDialect;

const MAX_RULE_BYTES: usize = 4096;
/// Keeps the stored JSON within its decoder's nesting limit.
const MAX_DEPTH: usize = 20;

/// Without a table, the types of constants are not checked. The result does not depend on the table.
pub(super) fn parse(sql: &str, table: Option<&Table>) -> Result<RowRule> {
    if sql.len() > MAX_RULE_BYTES {
        return Err(Error::invalid(format!("the condition has {} bytes, and the limit is {MAX_RULE_BYTES}: shorten it", sql.len())));
    }
    let parsed = Parser::new(&WarehouseDialect).with_recursion_limit(MAX_DEPTH).try_with_sql(sql).and_then(|mut parser| {
        let expr = parser.parse_expr()?;
        parser.expect_token(&Token::EOF).map(|_| expr)
    });
    let expr = parsed.map_err(|e| Error::invalid(format!("invalid condition: {e}")))?;
    Ok(RowRule { condition: Lowering { table, negated: false, passes_unknown: false }.condition(&expr)?, sql: sql.trim().to_owned() })
}

/// The results of an expression for which a row passes.
#[derive(Clone, Copy)]
struct Lowering<'a> {
    table: Option<&'a Table>,
    /// False passes instead of true.
    negated: bool,
    passes_unknown: bool,
}

impl Lowering<'_> {
    fn not(self, negate: bool) -> Self {
        Self { negated: self.negated != negate, ..self }
    }

    fn and(self, terms: impl IntoIterator<Item = Condition>) -> Condition {
        if self.negated { Condition::any(terms) } else { Condition::all(terms) }
    }

    fn or(self, terms: impl IntoIterator<Item = Condition>) -> Condition {
        self.not(true).and(terms)
    }

    /// For the operand of `IS TRUE`, which takes unknown for false.
    fn two_valued(self) -> Self {
        Self { passes_unknown: self.negated, ..self }
    }

    fn condition(self, expr: &Expr) -> Result<Condition> {
        match expr {
            Expr::Nested(inner) => self.condition(inner),
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => self.not(true).condition(expr),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => Ok(self.and([self.condition(left)?, self.condition(right)?])),
            Expr::BinaryOp { left, op: BinaryOperator::Or, right } => Ok(self.or([self.condition(left)?, self.condition(right)?])),
            Expr::IsTrue(inner) => self.two_valued().condition(inner),
            Expr::IsNotTrue(inner) => self.not(true).two_valued().condition(inner),
            Expr::IsFalse(inner) => self.two_valued().not(true).condition(inner),
            Expr::IsNotFalse(inner) => self.not(true).two_valued().not(true).condition(inner),
            _ => self.test(expr),
        }
    }

    fn test(self, expr: &Expr) -> Result<Condition> {
        match expr {
            Expr::Value(value) => match value.value {
                Value::Boolean(value) => Ok(constant(value != self.negated)),
                Value::Null => Ok(constant(self.passes_unknown)),
                _ => Err(unsupported(expr)),
            },
            Expr::Identifier(_) => self.not(self.negated).compare(&Operand::of(expr)?, Comparison::Eq, &Constant::of_bool(!self.negated)),
            Expr::IsNull(operand) => Ok(self.is_null(&Operand::of(operand)?)),
            Expr::IsNotNull(operand) => Ok(self.not(true).is_null(&Operand::of(operand)?)),
            Expr::IsDistinctFrom(left, right) => self.not(true).is_same(left, right),
            Expr::IsNotDistinctFrom(left, right) => self.is_same(left, right),
            Expr::BinaryOp { left, op, right } => {
                let (comparison, mirrored) = comparison(op).ok_or_else(|| unsupported(expr))?;
                let (operand, value, is_mirrored) = sides(left, right)?;
                self.compare(&operand, if is_mirrored { mirrored } else { comparison }, &value)
            }
            Expr::InList { expr, list, negated } => {
                let (this, operand) = (self.not(*negated), Operand::of(expr)?);
                let terms = list.iter().map(|item| this.compare(&operand, Comparison::Eq, &value(item)?));
                Ok(this.or(terms.collect::<Result<Vec<_>>>()?))
            }
            Expr::Between { expr, negated, low, high } => {
                let (this, operand) = (self.not(*negated), Operand::of(expr)?);
                let low = this.compare(&operand, Comparison::GtEq, &value(low)?)?;
                Ok(this.and([low, this.compare(&operand, Comparison::LtEq, &value(high)?)?]))
            }
            Expr::Like { negated, any: false, expr, pattern, escape_char } => {
                self.not(*negated).like(expr, pattern, escape_char.as_ref(), "(?s)")
            }
            Expr::ILike { negated, any: false, expr, pattern, escape_char } => {
                self.not(*negated).like(expr, pattern, escape_char.as_ref(), "(?si)")
            }
            _ => Err(unsupported(expr)),
        }
    }

    fn is_null(self, operand: &Operand) -> Condition {
        operand.test(if self.negated { Operator::IsNotNull } else { Operator::IsNull })
    }

    /// `IS NOT DISTINCT FROM`.
    fn is_same(self, left: &Expr, right: &Expr) -> Result<Condition> {
        match sides(left, right)? {
            (operand, Constant::Null, _) => Ok(self.is_null(&operand)),
            (operand, value, _) => self.two_valued().compare(&operand, Comparison::Eq, &value),
        }
    }

    fn compare(self, operand: &Operand, comparison: Comparison, value: &Constant) -> Result<Condition> {
        let column = &operand.column;
        if operand.member.is_some() && !matches!(comparison, Comparison::Eq | Comparison::NotEq) {
            // A member is text, so `>` would silently compare numbers as text.
            return Err(Error::invalid(format!("ordering a member of '{column}' is not supported: use =, <>, IN or LIKE")));
        }
        let ty = if operand.member.is_some() { Some(ValueType::String) } else { self.table.and_then(|table| table.spec.type_of(column)) };
        ty.map_or(Ok(()), |ty| value.check(ty)).map_err(|e| e.context(format!("column '{column}'")))?;
        let Some(literal) = value.literal() else { return Ok(constant(self.passes_unknown)) };
        Ok(match if self.negated { inverse(comparison) } else { comparison } {
            Comparison::Eq => self.strict(operand, Operator::In(vec![literal])),
            other => self.strict(operand, Operator::Compare(other, literal)),
        })
    }

    fn like(self, operand: &Expr, pattern: &Expr, escape: Option<&ValueWithSpan>, flags: &str) -> Result<Condition> {
        let escape = escape.map_or(Some("\\".to_owned()), |escape| escape.value.clone().into_string());
        let escape = escape.filter(|escape| escape.chars().count() <= 1).ok_or_else(|| Error::invalid("ESCAPE takes one character"))?;
        let regex = regex_of_like(value(pattern)?.as_text().ok_or_else(|| unsupported(pattern))?, escape.chars().next())?;
        let regex = format!("{flags}^{regex}$");
        Ok(self.strict(&Operand::of(operand)?, if self.negated { Operator::NotMatches(regex) } else { Operator::Matches(regex) }))
    }

    /// A test whose result is unknown exactly if the operand is null.
    fn strict(self, operand: &Operand, operator: Operator) -> Condition {
        Condition::any([operand.test(operator)].into_iter().chain(self.passes_unknown.then(|| operand.test(Operator::IsNull))))
    }
}

/// A column, or `column->>'member'`.
struct Operand {
    column: String,
    member: Option<String>,
}

impl Operand {
    fn of(expr: &Expr) -> Result<Self> {
        match expr {
            Expr::Nested(inner) => Self::of(inner),
            Expr::Identifier(name) => {
                let column = if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() };
                Ok(Self { column, member: None })
            }
            Expr::BinaryOp { left, op: BinaryOperator::LongArrow, right } if matches!(**left, Expr::Identifier(_)) => {
                let member = value(right)?.as_text().ok_or_else(|| unsupported(expr))?.to_owned();
                Ok(Self { member: Some(member), ..Self::of(left)? })
            }
            _ => Err(unsupported(expr)),
        }
    }

    fn test(&self, operator: Operator) -> Condition {
        match self.member.clone() {
            Some(member) => Condition::Member(self.column.clone(), member, operator),
            None => Condition::Column(self.column.clone(), operator),
        }
    }
}

fn unsupported(expr: &Expr) -> Error {
    Error::invalid(format!(
        "'{}' is not supported: compare a column with constants or current_user, and join such tests by AND, OR and NOT",
        shown(&expr.to_string())
    ))
}

fn constant(passes: bool) -> Condition {
    if passes { Condition::TRUE } else { Condition::FALSE }
}

fn value(expr: &Expr) -> Result<Constant> {
    Constant::parse(expr)?.ok_or_else(|| unsupported(expr))
}

/// The column and the constant of a comparison, and whether the constant is on the left.
fn sides(left: &Expr, right: &Expr) -> Result<(Operand, Constant, bool)> {
    match Constant::parse(left)? {
        Some(constant) => Ok((Operand::of(right)?, constant, true)),
        None => Ok((Operand::of(left)?, value(right)?, false)),
    }
}

/// The comparison of an operator, and the one for swapped operands.
fn comparison(operator: &BinaryOperator) -> Option<(Comparison, Comparison)> {
    Some(match operator {
        BinaryOperator::Eq => (Comparison::Eq, Comparison::Eq),
        BinaryOperator::NotEq => (Comparison::NotEq, Comparison::NotEq),
        BinaryOperator::Lt => (Comparison::Lt, Comparison::Gt),
        BinaryOperator::LtEq => (Comparison::LtEq, Comparison::GtEq),
        BinaryOperator::Gt => (Comparison::Gt, Comparison::Lt),
        BinaryOperator::GtEq => (Comparison::GtEq, Comparison::LtEq),
        _ => return None,
    })
}

fn inverse(comparison: Comparison) -> Comparison {
    match comparison {
        Comparison::Eq => Comparison::NotEq,
        Comparison::NotEq => Comparison::Eq,
        Comparison::Lt => Comparison::GtEq,
        Comparison::LtEq => Comparison::Gt,
        Comparison::Gt => Comparison::LtEq,
        Comparison::GtEq => Comparison::Lt,
    }
}

fn regex_of_like(pattern: &str, escape: Option<char>) -> Result<String> {
    let literal = |c: char| if c.is_ascii_alphanumeric() { c.to_string() } else { format!("\\x{{{:x}}}", u32::from(c)) };
    let dangling = || Error::invalid(format!("the LIKE pattern '{}' ends with its escape character: double that", shown(pattern)));
    let (mut regex, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        match c {
            _ if Some(c) == escape => regex.push_str(&literal(chars.next().ok_or_else(dangling)?)),
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            _ => regex.push_str(&literal(c)),
        }
    }
    Ok(regex)
}

#[cfg(test)]
mod tests {
    use super::*;
    use access_policy::Literal;
    use common::ids::TableId;
    use common::schema::TableKind;
    use serde_json::json;

    fn condition(sql: &str) -> Result<Condition> {
        let columns = json!({"n": "int64", "s": "string", "day": "date", "ts": "timestamp", "ok": "bool", "labels": "json"});
        let spec = serde_json::from_value(json!({"name": "a.b", "columns": columns})).unwrap();
        parse(sql, Some(&Table::create(TableId(1), TableKind::Raw, spec).unwrap())).map(|rule| rule.condition)
    }

    #[test]
    fn other_spellings_give_the_same_condition() {
        for (written, plain) in [
            ("n>-1", "n > '-1'"),
            ("n<=-1 or n<>-2", "n <= '-1' or n <> '-2'"),
            ("day >= date '2026-01-31'", "day >= '2026-01-31'"),
            ("ts < date '2026-01-31 12:00'", "ts < '2026-01-31'"),
            ("ts < timestamptz '2026-01-31 12:00+02'", "ts < '2026-01-31 12:00+02'"),
            ("ts < timestamp '2026-01-31 12:00+02'", "ts < '2026-01-31 12:00-05'::timestamp"),
            ("labels->>'a' = 'x' or (labels->>'a') = 'y'", "labels->>'a' in ('x', 'y')"),
            ("n not between 1 and 5", "n < 1 or n > 5"),
            ("not (5 < n or s in ('a', 'b'))", "n <= 5 and s <> 'a' and s <> 'b'"),
            ("s is distinct from 'a' and ok is not true", "(s <> 'a' or s is null) and (not ok or ok is null)"),
            ("n not in (1, null)", "false"),
        ] {
            assert_eq!(condition(written).unwrap(), condition(plain).unwrap(), "{written}");
        }
        assert_eq!(condition("s = current_user").unwrap(), Condition::Column("s".into(), Operator::In(vec![Literal::CurrentUser])));
    }

    #[test]
    fn a_constant_of_another_type_is_refused() {
        for sql in ["s < 5", "s = true", "s = date '2026-01-31'", "n = '1e3'", "n = 1.0000000000000000001", "labels->>'a' = 1", "s"] {
            assert!(condition(sql).unwrap_err().message.contains("cannot compare"), "{sql}");
        }
    }
}
