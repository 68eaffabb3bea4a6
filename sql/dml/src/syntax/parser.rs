//! The grammar of `INSERT`, `UPDATE`, `DELETE` and `MERGE`.

use super::cursor::Cursor;
use super::key_condition::{self, SUBQUERY};
use super::nested::With;
use super::operand::{Operand, Term};
use super::sequences::{self, SETVAL};
use super::tree::{Action, Body, Clause, ConflictTarget, Dml, Insert, Modify, OnConflict, Scope, Source, Verb};
use common::{Reason, Result};
use sql_dialect::ASSIGNED_ROW;
use sql_dialect::lexer::{Kind, tokens};
use std::collections::HashSet;

const VERBS: [&str; 4] = ["insert", "update", "delete", "merge"];
const VALUE_ENDS: [&str; 5] = [",", "from", "where", "returning", "when"];
/// The condition of a `WHEN` clause is evaluated once for each value, so it must not call these.
const VOLATILE_CALLS: [&str; 5] = ["random (", "rand (", "uuid (", "gen_random_uuid (", "clock_timestamp ("];
pub(super) const ROW_LOCKS: [&str; 4] = ["for update", "for no key update", "for share", "for key share"];

/// Whether a statement is DML, valid or not.
pub fn is_dml(sql: &str) -> bool {
    with_clause(&mut Cursor::new(sql)).is_some() || With::of(sql).is_some() || Cursor::new(sql).sees(&SETVAL)
}

/// Whether a statement has a clause such as `FOR UPDATE`.
pub fn has_row_lock(sql: &str) -> bool {
    contains(sql, &ROW_LOCKS)
}

/// Consumes the text before the verb. `None` if the statement is not DML.
fn with_clause(cursor: &mut Cursor<'_>) -> Option<String> {
    let mut with = String::new();
    if cursor.next.is("with") {
        let text = cursor.text_until(&["insert into", "update", "delete from", "merge into", "select"]).ok()?;
        with = text.ends_with(')').then(|| format!("{text} "))?;
    }
    cursor.sees(&VERBS).then_some(with)
}

fn contains(sql: &str, phrases: &[&str]) -> bool {
    tokens(sql).any(|token| token.kind == Kind::Word && Cursor::new(&sql[token.start..]).sees(phrases))
}

impl Dml {
    /// Parses one statement without its semicolon.
    pub fn parse(sql: &str) -> Result<Self> {
        match With::of(sql) {
            Some(with) => with.parse(Self::parse_single),
            None if Cursor::new(sql).sees(&SETVAL) => sequences::parse(sql),
            None => Self::parse_single(sql),
        }
    }

    /// The name of the target, if a condition or an assignment uses it as a value.
    pub(crate) fn whole_row(&self) -> Option<&String> {
        let name = self.alias.as_ref().unwrap_or(&self.table.name);
        let all = Vec::from_iter(tokens(&self.sql).take_while(|token| !token.is("returning")));
        let is = |at: usize, words: &[&str]| all.get(at).is_some_and(|token| words.iter().any(|word| token.is(word)));
        let first = (0..all.len()).find(|at| is(*at, &["set", "where", "on"]))?;
        let is_value = |at: &usize| {
            !is(at - 1, &[".", "as", "from", "into", "join", "update", "using"]) && (!is(at + 1, &["."]) || is(at + 2, &["*"]))
        };
        (first + 1..all.len()).filter(is_value).any(|at| all[at].name().as_ref() == Some(name)).then_some(name)
    }

    fn parse_single(sql: &str) -> Result<Self> {
        let cursor = &mut Cursor::new(sql);
        let with = with_clause(cursor).ok_or_else(|| cursor.error())?;
        let verb = match cursor.eat_any(&VERBS) {
            Some("insert") => cursor.expect("into").map(|()| Verb::Insert)?,
            Some("delete") => cursor.expect("from").map(|()| Verb::Delete)?,
            Some("merge") => cursor.expect("into").map(|()| Verb::Merge)?,
            _ => Verb::Update,
        };
        if verb != Verb::Insert && !cursor.sees(&["only ."]) {
            cursor.eat("only");
        }
        let table = cursor.table()?;
        let has_bare_alias = verb != Verb::Insert && !cursor.is_at_end() && !cursor.sees(&["set", "using", "where", "returning"]);
        let alias = (cursor.eat("as") || has_bare_alias).then(|| alias(cursor)).transpose()?;
        let body = match verb {
            Verb::Insert => Body::Insert(insert(cursor, &with)?),
            Verb::Update => Body::Modify(update(cursor, Some("from"))?, None),
            Verb::Delete => delete(cursor)?,
            Verb::Merge => Body::Modify(merge(cursor)?, None),
            Verb::Select => return Err(cursor.error()),
        };
        let returning = if cursor.eat("returning") { cursor.list(|item| item.text_until(&[","]).map(str::to_owned))? } else { Vec::new() };
        if !cursor.is_at_end() {
            return Err(cursor.error());
        }
        let has_row_lock = sql.as_bytes().windows(3).any(|word| word.eq_ignore_ascii_case(b"for")) && has_row_lock(sql);
        if verb != Verb::Insert && has_row_lock {
            let advice = "repeat the subquery's condition in WHERE, which is checked again if another writer changes the row";
            return Err(Reason::FeatureNotSupported.error(format!("row locks are not supported inside a write: {advice}")));
        }
        Ok(Self { verb, sql: sql.to_owned(), with, table, alias, body, has_row_lock, returning, nested: Vec::new() })
    }
}

impl Modify {
    /// Whether a subquery with a volatile call is evaluated several times: for each of the `passes` of a `MERGE`, or for each column.
    pub(crate) fn repeats_volatile_call(&self, sql: &str, passes: usize) -> bool {
        let is_volatile = |text: &str| contains(text, &VOLATILE_CALLS);
        let assigns_row = || sql.match_indices(')').any(|(at, _)| Cursor::new(&sql[at..]).sees(&[") = ( select", ") = ( with"]));
        (passes > 1 && self.source.as_deref().is_some_and(is_volatile)) || (assigns_row() && is_volatile(sql))
    }
}

/// A `DELETE` that is cut off after a keyword must not pass for one without a condition.
fn alias(cursor: &mut Cursor<'_>) -> Result<String> {
    let reserved =
        ["all", "and", "false", "from", "in", "limit", "not", "null", "on", "or", "order", "select", "true", "when", "where", "with"];
    if cursor.sees(&reserved) { Err(cursor.error()) } else { cursor.name() }
}

/// The text after `keyword`, if that follows.
fn text_after(cursor: &mut Cursor<'_>, keyword: &str, stops: &[&str]) -> Result<Option<String>> {
    cursor.eat(keyword).then(|| cursor.text_until(stops).map(str::to_owned)).transpose()
}

fn insert_columns(cursor: &mut Cursor<'_>) -> Result<(Option<Vec<String>>, bool)> {
    let has_list = cursor.sees(&["("]) && !cursor.sees(&["( select", "( with", "( values (", "( ("]);
    let columns = has_list.then(|| cursor.tuple(Cursor::name)).transpose()?;
    Ok((columns, cursor.eat("overriding system value")))
}

fn insert(cursor: &mut Cursor<'_>, with: &str) -> Result<Insert> {
    let (columns, overrides) = insert_columns(cursor)?;
    let source = if cursor.eat("default values") {
        Source::Values(vec![Vec::new()])
    } else if cursor.eat("values") {
        let rows = cursor.list(|cursor| cursor.tuple(Operand::parse))?;
        if rows.iter().any(|row| row.len() != rows[0].len()) {
            return Err(Reason::SyntaxError.error("VALUES lists must all be the same length"));
        }
        Source::Values(rows)
    } else {
        let is_nested = !with.is_empty() && cursor.sees(&["with"]);
        let start = if cursor.eat("table") { "select * from " } else { "" };
        let query = cursor.text_until(&["on conflict", "returning"])?;
        Source::Query(if is_nested { format!("{with}select * from ({query}) as source") } else { format!("{with}{start}{query}") })
    };
    let on_conflict = cursor.eat("on conflict").then(|| on_conflict(cursor)).transpose()?;
    Ok(Insert { overrides, columns, source, on_conflict })
}

fn on_conflict(cursor: &mut Cursor<'_>) -> Result<OnConflict> {
    let target = if cursor.eat("on constraint") {
        ConflictTarget::Constraint(cursor.name()?)
    } else if cursor.sees(&["("]) {
        let columns = cursor.tuple(Cursor::name)?;
        // The predicate selects a partial index, and a primary key satisfies any.
        text_after(cursor, "where", &["do"])?;
        ConflictTarget::Columns(columns)
    } else {
        ConflictTarget::Any
    };
    if cursor.eat("do nothing") {
        return Ok(OnConflict { target, update: None });
    }
    cursor.expect("do update")?;
    if matches!(target, ConflictTarget::Any) {
        return Err(Reason::SyntaxError.error("ON CONFLICT DO UPDATE needs the key columns: write ON CONFLICT (key) DO UPDATE"));
    }
    Ok(OnConflict { target, update: Some(update(cursor, None)?) })
}

fn clause(action: Action) -> Clause {
    Clause { scope: Scope::Matched, condition: None, action, columns: Some(Vec::new()), values: Vec::new(), overrides: false }
}

fn update(cursor: &mut Cursor<'_>, source_keyword: Option<&str>) -> Result<Modify> {
    let clause = assignments(cursor)?;
    selection(cursor, source_keyword, clause)
}

fn delete(cursor: &mut Cursor<'_>) -> Result<Body> {
    let modify = selection(cursor, Some("using"), clause(Action::Delete))?;
    let by_key = modify.condition.as_deref().filter(|_| modify.source.is_none() && cursor.is_at_end()).and_then(key_condition::parse);
    Ok(Body::Modify(modify, by_key))
}

fn selection(cursor: &mut Cursor<'_>, source_keyword: Option<&str>, clause: Clause) -> Result<Modify> {
    let source = source_keyword.map(|keyword| text_after(cursor, keyword, &["where", "returning", "union"])).transpose()?.flatten();
    if cursor.sees(&["where current of"]) {
        return Err(Reason::FeatureNotSupported.error("WHERE CURRENT OF is not supported: compare the key columns"));
    }
    Ok(Modify { source, condition: text_after(cursor, "where", &["returning", ",", "order", "limit"])?, clauses: vec![clause] })
}

fn assignments(cursor: &mut Cursor<'_>) -> Result<Clause> {
    cursor.expect("set")?;
    let (columns, values): (Vec<_>, Vec<_>) = cursor.list(assignment)?.into_iter().flatten().unzip();
    let mut seen = HashSet::new();
    if let Some(name) = columns.iter().find(|name| !seen.insert(*name)) {
        return Err(Reason::SyntaxError.error(format!("multiple assignments to same column \"{name}\"")));
    }
    Ok(Clause { columns: Some(columns), values, ..clause(Action::Update) })
}

fn assignment(cursor: &mut Cursor<'_>) -> Result<Vec<(String, Operand)>> {
    if !cursor.sees(&["("]) {
        let column = cursor.name()?;
        if cursor.sees(&[".", "["]) {
            let message = format!("SET cannot assign to a part of \"{column}\": name a whole column, without its table");
            return Err(Reason::FeatureNotSupported.error(message));
        }
        cursor.expect("=")?;
        return Ok(vec![(column, Operand::parse_until(cursor, &VALUE_ENDS)?)]);
    }
    let columns = cursor.tuple(Cursor::name)?;
    cursor.expect("=")?;
    let is_query = !cursor.eat("row") && cursor.sees(&SUBQUERY) && !cursor.sees(&["( ("]);
    let values = if is_query { subquery_columns(cursor, columns.len())? } else { cursor.tuple(Operand::parse)? };
    if values.len() != columns.len() {
        return Err(Reason::SyntaxError.error("number of columns does not match number of values"));
    }
    Ok(columns.into_iter().zip(values).collect())
}

/// One scalar subquery for each column of `SET (a, b) = (SELECT …)`.
fn subquery_columns(cursor: &mut Cursor<'_>, width: usize) -> Result<Vec<Operand>> {
    let names: Vec<_> = (0..width).map(|at| format!("c{at}")).collect();
    let from = format!("{} as \"{ASSIGNED_ROW}{width}\" ({})", cursor.text_until(&VALUE_ENDS)?, names.join(", "));
    cursor.count(width * from.len() / size_of::<Operand>())?;
    Ok(names.iter().map(|name| Operand { term: Term::Expression(format!("(select {name} from {from})").into()), ty: None }).collect())
}

fn merge(cursor: &mut Cursor<'_>) -> Result<Modify> {
    cursor.expect("using")?;
    let start = *cursor;
    cursor.text_until(&["on", "when"])?;
    // The source can be a join, so the last `ON` is that of the statement.
    let (source, condition) = loop {
        let source = cursor.text_since(&start);
        cursor.expect("on")?;
        let condition = cursor.text_until(&["on", "when"])?;
        if !cursor.sees(&["on"]) {
            break (source, condition);
        }
    };
    let (mut clauses, mut closed) = (Vec::new(), Vec::new());
    while clauses.is_empty() || cursor.sees(&["when"]) {
        cursor.count(1)?;
        let clause = when(cursor)?;
        if closed.contains(&clause.scope) {
            return Err(Reason::SyntaxError.error("unreachable WHEN clause specified after unconditional WHEN clause"));
        }
        closed.extend(clause.condition.is_none().then_some(clause.scope));
        clauses.push(clause);
    }
    Ok(Modify { source: Some(source.to_owned()), condition: Some(condition.to_owned()), clauses })
}

fn when(cursor: &mut Cursor<'_>) -> Result<Clause> {
    cursor.expect("when")?;
    let scope = match cursor.eat_any(&["matched", "not matched by source", "not matched by target", "not matched"]) {
        Some("matched") => Scope::Matched,
        Some("not matched by source") => Scope::TargetOnly,
        Some(_) => Scope::SourceOnly,
        None => return Err(cursor.error()),
    };
    let condition = text_after(cursor, "and", &["then"])?;
    if condition.as_ref().is_some_and(|condition| contains(condition, &VOLATILE_CALLS)) {
        return Err(Reason::FeatureNotSupported.error("the condition of WHEN cannot call a volatile function: call it in the source"));
    }
    cursor.expect("then")?;
    let actions: &[&str] = if scope == Scope::SourceOnly { &["insert", "do nothing"] } else { &["update", "delete", "do nothing"] };
    let action = match cursor.eat_any(actions).ok_or_else(|| cursor.error())? {
        "insert" if cursor.eat("default values") => clause(Action::Insert),
        "insert" => {
            let (columns, overrides) = insert_columns(cursor)?;
            cursor.expect("values")?;
            Clause { columns, overrides, values: cursor.tuple(Operand::parse)?, ..clause(Action::Insert) }
        }
        "update" => assignments(cursor)?,
        "delete" => clause(Action::Delete),
        _ => clause(Action::Nothing),
    };
    Ok(Clause { scope, condition, ..action })
}
