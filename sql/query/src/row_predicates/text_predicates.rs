//! Text predicate pushdown: converts `LIKE`, regular expressions, `NOT IN` and tests of `document->>'member'` into text tests.

use super::type_of;
use common::predicate::{Pattern, Predicate, Test, TextRule, TextTest};
use common::schema::Table;
use common::value::ValueType;
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator};

/// The predicate that holds exactly where a filter on one string or JSON column does.
pub(super) fn conditions(table: &Table, filter: &Expr) -> Option<Vec<Predicate>> {
    let columns = filter.column_refs();
    let column = columns.iter().next().filter(|_| columns.len() == 1)?.name.as_str();
    let subjects = match type_of(table, column)? {
        ValueType::String => Subjects { text: Some(column), document: None },
        ValueType::Json => Subjects { text: None, document: Some(column) },
        _ => return None,
    };
    Some(vec![Predicate { column: column.to_owned(), test: Test::Text(subjects.test(filter)?) }])
}

/// The columns that a filter may test.
#[derive(Clone, Copy)]
pub(super) struct Subjects<'a> {
    /// A string column. Its tests have no member.
    pub(super) text: Option<&'a str>,
    /// A JSON column. Its tests have a member.
    pub(super) document: Option<&'a str>,
}

impl Subjects<'_> {
    pub(super) fn test(self, filter: &Expr) -> Option<TextTest> {
        match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => either(self.test(left)?, self.test(right)?),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                self.binary(left, *op, right).or_else(|| self.binary(right, op.swap()?, left))
            }
            Expr::InList(list) => {
                let texts = list.list.iter().map(|item| text(item).map(str::to_owned)).collect::<Option<_>>()?;
                self.on(&list.expr, TextRule::one_of(texts), list.negated)
            }
            Expr::Like(Like { negated, expr, pattern, escape_char: None | Some('\\'), case_insensitive }) => {
                self.on(expr, matches(&like_regex(text(pattern)?)?, *case_insensitive)?, *negated)
            }
            Expr::IsNull(expr) => Some(TextTest::null(Some(self.member(expr)?), true)),
            Expr::IsNotNull(expr) => Some(TextTest::null(Some(self.member(expr)?), false)),
            _ => None,
        }
    }

    fn binary(self, left: &Expr, op: Operator, right: &Expr) -> Option<TextTest> {
        let constant = text(right)?;
        let equal = || TextRule::In(vec![constant.to_owned()]);
        match op {
            Operator::Eq | Operator::IsNotDistinctFrom => self.on(left, equal(), false),
            Operator::NotEq => self.on(left, equal(), true),
            Operator::IsDistinctFrom => Some(TextTest { accepts_null: true, ..self.on(left, equal(), true)? }),
            Operator::RegexMatch | Operator::RegexNotMatch => self.on(left, matches(constant, false)?, op == Operator::RegexNotMatch),
            Operator::RegexIMatch | Operator::RegexNotIMatch => self.on(left, matches(constant, true)?, op == Operator::RegexNotIMatch),
            _ => None,
        }
    }

    fn on(self, subject: &Expr, rule: TextRule, negated: bool) -> Option<TextTest> {
        let member = if self.text.is_some_and(|name| is_column(subject, name)) { None } else { Some(self.member(subject)?) };
        Some(TextTest { negated, ..TextTest::new(member, rule) })
    }

    fn member(self, expr: &Expr) -> Option<String> {
        argument(expr, "json_get_text", self.document?).map(str::to_owned)
    }
}

/// The disjunction of two tests of one text. DataFusion rewrites short lists and simple regular expressions into this form.
fn either(a: TextTest, b: TextTest) -> Option<TextTest> {
    if a.member != b.member {
        return None;
    }
    let accepts_null = a.accepts_null || b.accepts_null;
    let union = match (a.listed(), b.listed()) {
        (Some([]), _) => b,
        (_, Some([])) => a,
        (Some(x), Some(y)) => TextTest { rule: TextRule::one_of([x, y].concat()), ..a },
        _ => TextTest { rule: matches(&format!("(?:{})|(?:{})", as_regex(&a)?, as_regex(&b)?), false)?, ..a },
    };
    Some(TextTest { accepts_null, ..union })
}

fn as_regex(test: &TextTest) -> Option<String> {
    match &test.rule {
        TextRule::Matches(pattern) if !test.negated => Some(pattern.as_str().to_owned()),
        _ => Some(format!("^(?:{})$", test.listed()?.iter().map(|text| regex::escape(text)).collect::<Vec<_>>().join("|"))),
    }
}

/// The constant in `function(column, constant)`.
pub(super) fn argument<'a>(expr: &'a Expr, function: &str, column: &str) -> Option<&'a str> {
    let Expr::ScalarFunction(call) = uncast(expr) else { return None };
    let [document, constant] = call.args.as_slice() else { return None };
    text(constant).filter(|_| call.name() == function && is_column(document, column))
}

fn is_column(expr: &Expr, name: &str) -> bool {
    matches!(uncast(expr), Expr::Column(column) if column.name == name)
}

/// Removes aliases, and casts between Arrow's string types.
fn uncast(expr: &Expr) -> &Expr {
    match expr {
        Expr::Alias(alias) => uncast(&alias.expr),
        Expr::Cast(cast) if cast.field.data_type().is_string() => uncast(&cast.expr),
        _ => expr,
    }
}

fn text(expr: &Expr) -> Option<&str> {
    uncast(expr).as_literal()?.try_as_str()?
}

/// `None` for an invalid pattern, which DataFusion then reports.
fn matches(regex: &str, ignores_case: bool) -> Option<TextRule> {
    Pattern::try_from(format!("{}{regex}", if ignores_case { "(?i)" } else { "" })).ok().map(TextRule::Matches)
}

/// A `%` at either end becomes a missing anchor, so that the regular expression can search for its literals.
fn like_regex(pattern: &str) -> Option<String> {
    let inner = pattern.trim_start_matches('%');
    let (mut out, mut chars) = (if inner.len() == pattern.len() { "(?s)^" } else { "(?s)" }.to_owned(), inner.chars());
    while let Some(next) = chars.next() {
        match next {
            '%' if chars.as_str().bytes().all(|byte| byte == b'%') => return Some(out),
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '\\' => out.push_str(&regex::escape(&chars.next()?.to_string())),
            _ => out.push_str(&regex::escape(&next.to_string())),
        }
    }
    Some(out + "$")
}
