//! Statement lineage: a statement goes in, and the columns that it copies into each column of its target come out.
//!
//! Values that can come from other rows are traced by planning a query. Those of the same row are found by their names.

use super::relation::Relation;
use super::state::Executor;
use crate::rows::is_relational;
use crate::syntax::{Action, Body, Clause, Cursor, Insert, Operand, Scope, Source};
use common::Result;
use common::schema::{CopiedColumn, CopySource, SubjectSpec, Table};
use query::authorization::{all_rows, read_by};
use query::client::Argument;
use sql_dialect::lexer::{quoted_name, tokens};
use std::collections::{BTreeMap, BTreeSet};

/// The expressions that one query traces.
const EXPRESSIONS_PER_QUERY: usize = 1_600;

/// A query whose result a statement assigns.
struct Traced {
    sql: String,
    /// The columns that take its result.
    columns: Vec<String>,
    /// If it only combines each changed row with the rows of a `FROM` or `USING` clause: a query of that clause.
    joined: Option<String>,
}

/// The values that a statement assigns.
struct Assignments<'a> {
    relation: Relation<'a>,
    queries: Vec<Traced>,
    /// By column: the other columns of the same row that it takes.
    moved: BTreeMap<String, CopiedColumn>,
    /// The columns that it assigns in existing rows, and that may name the subjects of copied values.
    overwritten: BTreeSet<String>,
    /// Those of them that get a constant, while another clause may copy into them.
    constant: BTreeSet<String>,
    /// Whether a moved value can be one that the statement proposes, as in `SET a = excluded.b`.
    has_excluded: bool,
}

fn has_subquery(expression: &str) -> bool {
    tokens(expression).any(|token| token.is("select") || token.is("table"))
}

fn listed_or_all(table: &Table, listed: Option<&Vec<String>>) -> Vec<String> {
    listed.cloned().unwrap_or_else(|| table.arrow_schema().fields().iter().map(|field| field.name().clone()).collect())
}

/// The expressions among the values, each with its position.
fn expressions(values: &[Operand]) -> impl Iterator<Item = (usize, &str)> {
    values.iter().enumerate().filter_map(|(at, value)| Some((at, value.expression()?)))
}

/// Whether each row that an `INSERT` changes has the proposed value in a column.
fn takes_proposed(relation: Relation<'_>, column: &str) -> bool {
    let Body::Insert(insert) = &relation.dml.body else { return true };
    let is_excluded = |text: &str| {
        let cursor = &mut Cursor::new(text);
        cursor.path().is_ok_and(|path| path == ["excluded", column]) && cursor.is_at_end()
    };
    let assigns = |clause: &Clause| {
        clause
            .columns
            .iter()
            .flatten()
            .zip(&clause.values)
            .any(|(name, value)| name == column && value.expression().is_some_and(is_excluded))
    };
    let mut clauses = insert.on_conflict.iter().flat_map(|conflict| &conflict.update).flat_map(|update| &update.clauses);
    relation.table.key_part(column).is_some() || clauses.all(assigns)
}

/// A subject can be declared later, so each carrier of a fitting type counts. Only its first change needs the masters.
fn may_identify_subjects(table: &Table, column: &str) -> bool {
    let is_carrier = table.lineage.sources.iter().any(|source| source.carried_by(column).next().is_some());
    is_carrier && table.spec.type_of(column).is_some_and(SubjectSpec::allows)
}

/// The carriers among the columns of an insert without a check for duplicate keys, if it leaves copied values in other columns.
fn overwritten_blindly(table: &Table, listed: &[String]) -> BTreeSet<String> {
    let mut copied = table.lineage.sources.iter().flat_map(|source| source.columns.keys());
    if is_relational(table) || !copied.any(|name| table.column(name).is_some() && !listed.contains(name)) {
        return BTreeSet::new();
    }
    listed.iter().filter(|name| table.column(name).is_some() && may_identify_subjects(table, name)).cloned().collect()
}

impl<'a> Assignments<'a> {
    fn of(relation: Relation<'a>, reads_catalog: bool) -> Self {
        let (queries, moved, overwritten, constant) = Default::default();
        let mut all = Self { relation, queries, moved, overwritten, constant, has_excluded: false };
        match &relation.dml.body {
            Body::Modify(modify, _) => modify.clauses.iter().for_each(|clause| all.add_clause(clause, modify.source.as_deref())),
            Body::Query(_) | Body::SetSequence(_) => {}
            Body::Insert(insert) => {
                match &insert.source {
                    Source::Query(_) if reads_catalog => {}
                    Source::Query(sql) => {
                        let columns = listed_or_all(relation.table, insert.columns.as_ref());
                        all.queries.push(Traced { sql: sql.clone(), columns, joined: None });
                    }
                    Source::Values(rows) => {
                        let subqueries: Vec<_> =
                            rows.iter().flat_map(|row| expressions(row)).filter(|(_, text)| has_subquery(text)).collect();
                        all.add_query(&subqueries, insert.columns.as_ref(), "", None);
                    }
                }
                all.has_excluded = true;
                all.add_blind_write(insert);
                let updates = insert.on_conflict.iter().flat_map(|conflict| &conflict.update);
                updates.flat_map(|update| &update.clauses).for_each(|clause| all.add_clause(clause, None));
            }
        }
        all
    }

    fn add_blind_write(&mut self, insert: &Insert) {
        if let Some(listed) = insert.columns.as_ref().filter(|_| insert.on_conflict.is_none()) {
            self.overwritten.extend(overwritten_blindly(self.relation.table, listed));
        }
    }

    fn add_overwritten(&mut self, column: &str) {
        if may_identify_subjects(self.relation.table, column) {
            self.overwritten.insert(column.to_owned());
        }
    }

    fn add_clause(&mut self, clause: &Clause, source: Option<&str>) {
        for (name, value) in clause.columns.iter().flatten().zip(&clause.values).filter(|_| clause.action == Action::Update) {
            self.add_overwritten(name);
            if value.expression().is_none() && self.overwritten.contains(name) {
                self.constant.insert(name.clone());
            }
        }
        if source.is_none() {
            expressions(&clause.values)
                .for_each(|(at, text)| self.add_moved(clause.columns.as_ref().and_then(|names| names.get(at)), text));
        }
        let traced: Vec<_> = expressions(&clause.values).filter(|(_, text)| source.is_some() || has_subquery(text)).collect();
        if traced.is_empty() {
            return;
        }
        let (dataset, name) = self.relation.names();
        let path = format!("{}.{}", quoted_name(dataset), quoted_name(name));
        let target = self.relation.dml.alias.as_ref().map_or_else(|| path.clone(), |alias| format!("{path} as {}", quoted_name(alias)));
        let from = match (source, clause.scope) {
            (Some(source), Scope::Matched) => format!("from {target}, {source}"),
            (Some(source), Scope::SourceOnly) => format!("from {source}"),
            _ if self.has_excluded => format!("from {target}, {path} as excluded"),
            _ => format!("from {target}"),
        };
        let joined = source.filter(|_| !traced.iter().any(|(_, text)| has_subquery(text)));
        self.add_query(&traced, clause.columns.as_ref(), &from, joined);
    }

    fn add_query(&mut self, values: &[(usize, &str)], listed: Option<&Vec<String>>, from: &str, joined: Option<&str>) {
        let with = &self.relation.dml.with;
        for chunk in values.chunks(EXPRESSIONS_PER_QUERY) {
            let names = listed_or_all(self.relation.table, listed);
            let items: Vec<_> = chunk.iter().enumerate().map(|(at, (_, text))| format!("({text}) as \"#{at}\"")).collect();
            let columns = chunk.iter().map(|(at, _)| names.get(*at).cloned().unwrap_or_default()).collect();
            let joined = joined.map(|source| format!("{with}select 1 from {source}"));
            self.queries.push(Traced { sql: format!("{with}select {} {from}", items.join(", ")), columns, joined });
        }
    }

    fn add_moved(&mut self, column: Option<&String>, expression: &str) {
        let Some(column) = column.filter(|_| self.has_excluded || !has_subquery(expression)) else { return };
        let (table, own) = (self.relation.table, self.relation.dml.alias.as_deref().unwrap_or(self.relation.names().1));
        let all: Vec<_> = tokens(expression).collect();
        for (at, name) in all.iter().enumerate().filter_map(|(at, token)| Some((at, token.name()?))) {
            let is_at = |offset: usize, text: &str| all.get(at + offset).is_some_and(|token| token.text == text);
            let is_column = table.spec.type_of(&name).is_some() || table.family(&name).is_some() || name == Table::ROW_KEY;
            let read = match () {
                () if is_at(1, "(") || (is_at(1, ".") && !is_at(2, "*")) => continue,
                () if is_column && !is_at(1, ".") => vec![name],
                () if name == own || name == "excluded" => listed_or_all(table, None),
                () => continue,
            };
            for name in read.iter().filter(|name| *name != column) {
                self.moved.entry(column.clone()).or_default().merge(read_by(expression, table, name));
            }
        }
    }
}

impl Executor<'_> {
    /// Finds the sources of a statement. `reads_catalog` says that its query is one on `pg_catalog`.
    pub(super) async fn trace(&mut self, relation: Relation<'_>, reads_catalog: bool) {
        let mut assignments = Assignments::of(relation, reads_catalog);
        for sql in assignments.queries.iter_mut().flat_map(|query| query.joined.iter_mut().chain([&mut query.sql])) {
            *sql = self.without_nested(std::mem::take(sql));
        }
        assignments.queries.retain(|query| self.may_name_table(&query.sql));
        if !assignments.queries.is_empty() || !assignments.moved.is_empty() || !assignments.overwritten.is_empty() {
            self.copied = Some((relation.table.id, Box::pin(self.reads(assignments)).await));
        }
    }

    /// Stores the carriers that a `COPY FROM` of these columns overwrites.
    pub(super) async fn record_copy_from(&mut self, table: &Table, listed: &[String]) -> Result<()> {
        let overwritten = overwritten_blindly(table, listed);
        if !overwritten.is_empty() {
            let own =
                CopySource { table: Some(table.id), column_changes: table.former_columns.len(), overwritten, ..CopySource::default() };
            self.transaction.warnings.extend(self.host.record_lineage(table.id, vec![own]).await?);
        }
        Ok(())
    }

    /// Spares a bulk insert from `unnest` a second plan. The name of a metrics view only begins with that of its table.
    fn may_name_table(&self, sql: &str) -> bool {
        let names: BTreeSet<_> = tokens(sql).filter_map(|token| token.name()).collect();
        let is_named = |table: &str| names.range(table.to_owned()..).next().is_some_and(|name| name.starts_with(table));
        self.host.cluster().catalog().tables.iter().filter_map(|table| table.name.split_once('.')).any(|(_, name)| is_named(name))
    }

    async fn tables_read(&mut self, sql: String, columns: Vec<String>) -> Result<Vec<CopySource>> {
        let arguments = self.context.arguments.iter().map(|(ty, datum)| Argument { ty: *ty, value: datum.constant() }).collect();
        self.host.trace(sql, arguments, columns).await
    }

    /// The reads of one query. That of the target has filters if its values can come from other rows than the changed one.
    async fn reads_of(&mut self, target: &Table, Traced { sql, columns, joined }: Traced) -> Result<Vec<CopySource>> {
        let mut reads = self.tables_read(sql, columns).await?;
        if let Some(own) = reads.iter_mut().find(|read| read.table == Some(target.id) && !read.columns.is_empty()) {
            let reads_other_rows = match joined {
                Some(joined) => self.tables_read(joined, Vec::new()).await?.iter().any(|read| read.table == own.table),
                None => true,
            };
            if reads_other_rows {
                own.filters = all_rows();
            }
        }
        Ok(reads)
    }

    async fn reads(&mut self, assignments: Assignments<'_>) -> Result<Vec<CopySource>> {
        let Assignments { relation, queries, moved, overwritten, constant, has_excluded } = assignments;
        let mut reads = Vec::new();
        for query in queries {
            reads.extend(self.reads_of(relation.table, query).await?);
        }
        for read in reads.iter_mut().filter(|read| read.table != Some(relation.table.id)) {
            read.overwritten.extend(read.carriers.iter().filter(|(_, to)| constant.contains(*to)).map(|(from, _)| from.clone()));
        }
        for read in reads.iter_mut().filter(|_| has_excluded) {
            read.carriers.retain(|_, carrier| takes_proposed(relation, carrier));
            for (to, column) in &moved {
                let proposed: Vec<_> = column.from.iter().filter_map(|from| read.columns.get(from)).cloned().collect();
                proposed.into_iter().for_each(|origins| read.columns.entry(to.clone()).or_default().merge(origins));
            }
        }
        let (table, column_changes) = (Some(relation.table.id), relation.table.former_columns.len());
        reads.push(CopySource { table, column_changes, columns: moved, overwritten, ..CopySource::default() });
        Ok(reads)
    }
}
