//! Notices for the writes that PostgreSQL rejects or runs differently. `docs/reference/sql-deviations.md` names their rules.
//!
//! They are decided for a statement or for a chunk of rows. The queries of a statement bring the notices of the lint rules.

use super::state::Executor;
use crate::rows::{Target, is_relational};
use crate::syntax::{Body, Cursor, Dml, Kind, Operand, Term, Token, tokens};
use crate::values::check_assignable;
use common::schema::Table;
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use query::client::{PgType, Scalar};

pub(super) const REPEATED_KEY: &str =
    "ON CONFLICT DO UPDATE has written a key twice, which PostgreSQL rejects: insert each key once [repeated-key]";
pub(super) const UNCHECKED_KEYS: &str = "ON CONFLICT DO UPDATE has filled the write buffer, so a later row with the same key \
                                         updates its row again: insert each key once [repeated-key]";
/// The notice for a parameter that the client has declared as text. Some drivers declare every string so.
pub const TEXT_PARAMETER: &str = "a parameter of type text is assigned to a column of another type, which PostgreSQL rejects: \
                                  cast it, or leave its type unspecified [assignment-type]";
const WINDOW_FUNCTION: &str = "PostgreSQL rejects a window function in SET and RETURNING: compute it in a subquery [write-window]";

/// The words that end an item of a select list.
const ITEM_ENDS: [&str; 10] = [",", "from", "where", "group by", "having", "order by", "limit", "union", "intersect", "except"];

/// The notice for a write without `ON CONFLICT`, if that overwrites rows.
fn upsert(table: &Table) -> Option<String> {
    (!is_relational(table) && !table.spec.append_only).then(|| {
        let advice = if table.is_metrics() { "write each sample once" } else { "set strict_insert in its spec, or write ON CONFLICT" };
        format!("an existing key of '{}' is no duplicate key error, because its writes are upserts: {advice} [insert-upsert]", table.name)
    })
}

/// Whether an expression is only a quoted literal, a parameter or null, which take the type of their column. It may have an alias.
fn is_untyped(text: &str) -> bool {
    let mut rest = tokens(text).filter(|token| token.kind != Kind::End && !token.is("(") && !token.is(")") && !token.is("as"));
    rest.next().is_some_and(|first| matches!(first.kind, Kind::String | Kind::Parameter) || first.is("null"))
        && rest.next().is_none_or(|alias| alias.name().is_some())
        && rest.next().is_none()
}

/// Whether a text for a `uuid` column can come from `gen_random_uuid()` or its relatives, whose result has no type mark.
fn generates_uuid(text: &str, to: PgType) -> bool {
    let mut pairs = tokens(text).zip(tokens(text).skip(1));
    to.scalar == Scalar::Uuid && pairs.any(|(name, next)| next.is("(") && name.name().is_some_and(|name| name.ends_with("uuid")))
}

/// The items of a query's first select list.
fn select_list(query: &str) -> Option<Vec<&str>> {
    let mut cursor = Cursor::new(query);
    while !cursor.eat("select") {
        if cursor.sees(&["with"]) {
            cursor.text_until(&["select"]).ok()?;
        } else if !cursor.eat("(") {
            return None;
        }
    }
    if cursor.eat("distinct on") {
        cursor.tuple(|key| key.text_until(&[","])).ok()?;
    }
    cursor.eat_any(&["distinct", "all"]);
    cursor.list(|item| item.text_until(&ITEM_ENDS)).ok()
}

/// Whether a column of a query with `width` columns can be an untyped value. A wildcard hides the positions of the other items.
fn may_be_untyped(items: Option<&[&str]>, width: usize, at: usize) -> bool {
    items.is_none_or(|items| if items.len() == width { is_untyped(items[at]) } else { items.iter().copied().any(is_untyped) })
}

/// Whether an expression calls a window function outside its subqueries.
fn has_window_call(text: &str) -> bool {
    let mut cursor = Cursor::new(text);
    while !matches!(cursor.next.kind, Kind::End | Kind::Unterminated) {
        if cursor.eat(") over") {
            return !cursor.is_at_end();
        }
        if cursor.advance().is("(") && cursor.sees(&["select", "with"]) && cursor.text_until(&[]).is_err() {
            break;
        }
    }
    false
}

/// The notice for a value that PostgreSQL does not assign to a column. `is_untyped` is asked only about text.
fn assignment(value: &Field, column: &str, to: PgType, is_untyped: impl FnOnce() -> bool) -> Option<String> {
    let (from, text) = (PgType::of_field(value), PgType::from(Scalar::Text));
    let is_rejected = match value.data_type() {
        DataType::Null => false,
        _ if from == text => to != text && !is_untyped(),
        _ => check_assignable(value, column, to).is_err(),
    };
    is_rejected.then(|| mismatch(column, from, to))
}

fn mismatch(column: &str, from: PgType, to: PgType) -> String {
    format!("column \"{column}\" is of type {to}, to which PostgreSQL assigns no {from}: cast it [assignment-type]")
}

impl Executor<'_> {
    pub(super) fn note_upsert(&mut self, table: &Table) {
        self.transaction.warnings.extend(upsert(table));
    }

    pub(super) fn note_window_calls(&mut self, dml: &Dml) {
        let modify = match &dml.body {
            Body::Insert(insert) => insert.on_conflict.as_ref().and_then(|clause| clause.update.as_ref()),
            Body::Modify(modify, _) => Some(modify),
            Body::Query(_) | Body::SetSequence(_) => None,
        };
        let values = modify.into_iter().flat_map(|modify| &modify.clauses).flat_map(|clause| &clause.values);
        if values.filter_map(Operand::expression).chain(dml.returning.iter().map(String::as_str)).any(has_window_call) {
            self.transaction.warnings.insert(WINDOW_FUNCTION.to_owned());
        }
    }

    /// Checks whether an operand is a literal or a parameter of type text, for a column of another type.
    pub(super) fn note_text(&mut self, target: &Target, at: usize, operand: &Operand) {
        let (to, text) = (target.wire_type(at), PgType::from(Scalar::Text));
        match (&operand.term, operand.ty) {
            _ if to == text => {}
            (_, Some(ty)) => self.transaction.warnings.extend((ty == text).then(|| mismatch(&target.names()[at], text, to))),
            (Term::Parameter(position), None) => self.note_parameter(*position),
            (Term::Expression(expression), None) => self.note_bare_parameter(expression),
            _ => {}
        }
    }

    /// Checks a parameter for a column that is not text.
    fn note_parameter(&mut self, position: usize) {
        if self.text_parameters.binary_search(&position).is_ok() && !self.transaction.warnings.contains(TEXT_PARAMETER) {
            self.transaction.warnings.insert(TEXT_PARAMETER.to_owned());
        }
    }

    /// The same for an expression, if that is only a parameter.
    fn note_bare_parameter(&mut self, expression: &str) {
        if !self.text_parameters.is_empty()
            && is_untyped(expression)
            && let Some(position) = tokens(expression).find_map(Token::parameter)
        {
            self.note_parameter(position);
        }
    }

    /// Checks the result `value` of an operand for a column of `target`.
    pub(super) fn note_assignment(&mut self, target: &Target, at: usize, operand: &Operand, value: &Field) {
        let is_plain = || operand.expression().is_none_or(|text| is_untyped(text) || generates_uuid(text, target.wire_type(at)));
        self.transaction.warnings.extend(assignment(value, &target.names()[at], target.wire_type(at), is_plain));
    }

    /// Checks the columns of `INSERT … SELECT`.
    pub(super) fn note_selected(&mut self, target: &Target, query: &str, fields: &Fields) {
        let items = std::cell::LazyCell::new(|| select_list(query));
        for (at, (field, name)) in fields.iter().zip(target.names()).enumerate() {
            let is_plain = || may_be_untyped(items.as_deref(), fields.len(), at) || generates_uuid(query, target.wire_type(at));
            self.transaction.warnings.extend(assignment(field, name, target.wire_type(at), is_plain));
            if !self.text_parameters.is_empty()
                && target.wire_type(at) != PgType::from(Scalar::Text)
                && let Some(items) = items.as_deref().filter(|items| items.len() == fields.len())
            {
                self.note_bare_parameter(items[at]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_literal_or_parameter_is_untyped() {
        for text in ["'1'", "('1')", "$1 as a", "E'a' \"b\"", "null"] {
            assert!(is_untyped(text), "{text}");
        }
        for text in ["s", "'1'::text", "'1' || s", "lower('1')", "$1 || $2", "*"] {
            assert!(!is_untyped(text), "{text}");
        }
    }

    #[test]
    fn the_select_list_of_a_source_shows_its_untyped_columns() {
        let untyped = |query: &str| [0, 1].map(|at| may_be_untyped(select_list(query).as_deref(), 2, at));
        assert_eq!(untyped("select '1', s from t"), [true, false]);
        assert_eq!(untyped("(select distinct on (a, b) f(s, '1'), $1 as b from t)"), [false, true]);
        assert_eq!(untyped("with w as (select '1', '2') select * from w"), [false, false]);
        assert_eq!(untyped("(values ('1', '2'))"), [true, true]);
    }

    #[test]
    fn text_and_mismatched_types_get_an_assignment_notice() {
        let has_notice =
            |from: DataType, to: Scalar, is_untyped: bool| assignment(&Field::new("", from, true), "c", to.into(), || is_untyped).is_some();
        assert!(has_notice(DataType::Utf8, Scalar::Int8, false) && has_notice(DataType::Utf8, Scalar::Jsonb, false));
        assert!(has_notice(DataType::Boolean, Scalar::Date, false));
        assert!(!has_notice(DataType::Utf8, Scalar::Int8, true) && !has_notice(DataType::Utf8, Scalar::Text, false));
        assert!(!has_notice(DataType::Null, Scalar::Int8, false) && !has_notice(DataType::Int64, Scalar::Float8, false));
    }

    #[test]
    fn a_window_call_counts_only_outside_subqueries() {
        for text in ["row_number() over ()", "(select 1) + (sum(n) OVER w)"] {
            assert!(has_window_call(text), "{text}");
        }
        for text in ["n + 1", "(select rank() over () from t) + 1", "f(n) over", "') over ('"] {
            assert!(!has_window_call(text), "{text}");
        }
    }
}
