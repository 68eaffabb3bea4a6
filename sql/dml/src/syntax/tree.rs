//! The syntax tree of DML. `UPDATE`, `DELETE` and `ON CONFLICT DO UPDATE` are each a `MERGE` with one clause.

use super::cursor::TableName;
use super::key_condition::Alternatives;
use super::operand::Operand;
use sql_dialect::lexer::{quoted_name, tokens};

/// The kind of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are keywords")]
pub enum Verb {
    Insert,
    Update,
    Delete,
    Merge,
    /// A query with a side effect.
    Select,
}

impl Verb {
    /// Its keyword.
    pub fn name(self) -> &'static str {
        ["INSERT", "UPDATE", "DELETE", "MERGE", "SELECT"][self as usize]
    }

    /// PostgreSQL's command tag, up to the row count.
    pub fn tag(self) -> &'static str {
        if self == Self::Insert { "INSERT 0" } else { self.name() }
    }
}

/// A parsed statement.
#[derive(Debug)]
pub struct Dml {
    /// Its kind.
    pub verb: Verb,
    /// The whole text.
    pub(crate) sql: String,
    /// The `WITH` clause and a space, or nothing.
    pub(crate) with: String,
    pub(crate) table: TableName,
    pub(crate) alias: Option<String>,
    pub(crate) body: Body,
    /// Only an `INSERT` may have a clause such as `FOR UPDATE`.
    pub(crate) has_row_lock: bool,
    pub(crate) returning: Vec<String>,
    /// The statements inside its `WITH`, which has [`nested_rows`] in their places.
    pub(crate) nested: Vec<Dml>,
}

/// The name of the result of a statement inside `WITH`.
pub(crate) fn nested_name(at: usize) -> [String; 3] {
    [format!("$with{at}"), "$with".into(), "$with".into()]
}

/// The query that reads it.
pub(crate) fn nested_rows(at: usize) -> String {
    format!("select * from {}", nested_name(at).map(|part| quoted_name(&part)).join("."))
}

impl Dml {
    /// Whether it has `RETURNING`.
    pub fn returns_rows(&self) -> bool {
        !self.returning.is_empty() || self.verb == Verb::Select
    }

    pub(super) fn select(sql: &str, table: TableName, body: Body) -> Self {
        let (with, alias, has_row_lock, returning, nested) = Default::default();
        Self { verb: Verb::Select, sql: sql.to_owned(), with, table, alias, body, has_row_lock, returning, nested }
    }

    /// A query with the types and the lineage of its `RETURNING`.
    pub(crate) fn returning_query(&self) -> String {
        let table = Vec::from_iter(self.table.dataset.iter().chain([&self.table.name]).map(|name| quoted_name(name))).join(".");
        let alias = self.alias.as_deref().map(quoted_name).unwrap_or_default();
        let source = match &self.body {
            Body::Modify(Modify { source: Some(source), .. }, _) if self.verb != Verb::Merge => format!(", {source}"),
            _ => String::new(),
        };
        format!("select {} from {table} {alias}{source}", self.returning.join(", "))
    }

    /// The query of `INSERT … SELECT`.
    pub fn source_query(&self) -> Option<&str> {
        if let Body::Insert(Insert { source: Source::Query(sql), .. }) = &self.body
            && self.nested.is_empty()
        {
            Some(sql)
        } else {
            None
        }
    }

    /// The text from its first query on. The name of the target comes before it, and alone reads nothing.
    pub(crate) fn queries(&self) -> &str {
        let start = tokens(&self.sql).find(|token| token.is("select") || token.is("table") || token.is("with"));
        start.map_or("", |token| &self.sql[token.start..])
    }
}

#[derive(Debug)]
pub(crate) enum Body {
    Insert(Insert),
    /// The alternatives are present if it may be a `DELETE` by key.
    Modify(Modify, Option<Alternatives>),
    /// The main query of a `WITH` that writes.
    Query(String),
    SetSequence(SetSequence),
}

/// `SELECT setval(…)`.
#[derive(Debug)]
pub(crate) struct SetSequence {
    /// The tables and columns that the name of the sequence can mean.
    pub candidates: Vec<(TableName, String)>,
    /// It selects the value, and whether that counts as used.
    pub query: String,
}

#[derive(Debug)]
pub(crate) struct Insert {
    /// `OVERRIDING SYSTEM VALUE`.
    pub overrides: bool,
    pub columns: Option<Vec<String>>,
    pub source: Source,
    pub on_conflict: Option<OnConflict>,
}

#[derive(Debug)]
pub(crate) enum Source {
    /// At least one row. All have the same length.
    Values(Vec<Vec<Operand>>),
    /// It includes the statement's `WITH` clause.
    Query(String),
}

#[derive(Debug)]
pub(crate) struct OnConflict {
    pub target: ConflictTarget,
    /// `None` for `DO NOTHING`.
    pub update: Option<Modify>,
}

#[derive(Debug)]
pub(crate) enum ConflictTarget {
    Any,
    Columns(Vec<String>),
    Constraint(String),
}

#[derive(Debug)]
pub(crate) struct Modify {
    /// The items of `FROM` or `USING`.
    pub source: Option<String>,
    /// That of `WHERE` or `ON`.
    pub condition: Option<String>,
    pub clauses: Vec<Clause>,
}

/// A `WHEN` clause.
#[derive(Debug)]
pub(crate) struct Clause {
    pub scope: Scope,
    pub condition: Option<String>,
    pub action: Action,
    /// The assigned columns. Only an `INSERT` can leave them out.
    pub columns: Option<Vec<String>>,
    pub values: Vec<Operand>,
    /// As in [`Insert`].
    pub overrides: bool,
}

/// The rows to which a clause applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Matched,
    /// `NOT MATCHED BY SOURCE`.
    TargetOnly,
    /// `NOT MATCHED`.
    SourceOnly,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Insert,
    Update,
    Delete,
    Nothing,
}
