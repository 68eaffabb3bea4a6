//! The grammar of DDL statements, except for columns and constraints.

use super::cursor::DATABASE;
use super::cursor::{Cursor, unsupported};
use super::syntax::{Action, Ddl, Name, ObjectKind, OnCommit, QueryObject};
use super::tables;
use crate::grammar::quoted;
use common::schema::temporary;
use common::{Reason, Result};

/// PostgreSQL cuts names to this length.
const MAX_INDEX_NAME_CHARS: usize = 63;
/// PostgreSQL's other objects.
const OTHER_OBJECTS: &str = "AGGREGATE CAST COLLATION CONSTRAINT DATABASE DEFAULT DOMAIN EVENT EXTENSION EXTERNAL FOREIGN FUNCTION GROUP LANGUAGE \
    OPERATOR OWNED POLICY PROCEDURE PUBLICATION RECURSIVE ROLE RULE SEQUENCE SERVER STATISTICS SUBSCRIPTION SYSTEM TABLESPACE TRIGGER TYPE USER";

/// Parses one DDL statement.
///
/// # Errors
/// `InvalidArgument`, with the reason `SyntaxError`, or `FeatureNotSupported` for a clause that Stele lacks.
pub fn parse(sql: &str) -> Result<Ddl> {
    parse_in(sql, DATABASE)
}

/// [`parse`] for a connection that has another name for the database.
///
/// # Errors
/// As there.
pub fn parse_in(sql: &str, database: &str) -> Result<Ddl> {
    let c = &mut Cursor::new(sql, database)?;
    let statement = match c.identifier()?.as_str() {
        "create" => create(c)?,
        "alter" => alter(c)?,
        "drop" => drop_objects(c)?,
        "comment" => comment(c)?,
        "truncate" => truncate(c)?,
        "refresh" => refresh(c)?,
        "analyze" | "analyse" => Ddl::Analyze(analyzed_tables(c)?),
        "vacuum" => vacuum(c)?,
        "select" | "with" => select_into(c)?,
        _ => return Err(c.unexpected("CREATE, ALTER, DROP, COMMENT, TRUNCATE, REFRESH or ANALYZE before it")),
    };
    c.refuse(
        &["INHERITS", "PARTITION", "TABLESPACE", "ON COMMIT", "USING", "WHERE", "INCLUDE", "WITH", "AUTHORIZATION"],
        "remove the clause",
    )?;
    if c.peek().is_some() { Err(c.unexpected("the end of the statement")) } else { Ok(statement) }
}

/// The stored name of an index. Tools derive index names from column names, which may have any characters.
#[must_use]
pub fn index_name(written: &str) -> String {
    let letters = written.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' });
    let is_reserved = written.starts_with(|c: char| c.is_ascii_digit()) || written.to_ascii_lowercase().starts_with("auto_");
    is_reserved.then_some('_').into_iter().chain(letters).take(MAX_INDEX_NAME_CHARS).collect()
}

fn kind(c: &mut Cursor<'_>) -> Result<ObjectKind> {
    use ObjectKind::{Index, MaterializedView, Schema, Table, View};
    c.refuse(&OTHER_OBJECTS.split(' ').collect::<Vec<_>>(), "Stele has schemas, tables, views, materialized views and indexes")?;
    let found = [Schema, Table, View, MaterializedView, Index].into_iter().find(|kind| c.eat(kind.noun()));
    found.ok_or_else(|| c.unexpected("SCHEMA, TABLE, VIEW, MATERIALIZED VIEW or INDEX"))
}

fn object_name(c: &mut Cursor<'_>, kind: ObjectKind) -> Result<Name> {
    match kind {
        ObjectKind::Schema => Ok(Name { schema: None, name: c.identifier()? }),
        ObjectKind::Index => c.name().map(|written| Name { name: index_name(&written.name), ..written }),
        _ => {
            c.eat("ONLY");
            c.name()
        }
    }
}

fn eat_temporary(c: &mut Cursor<'_>) -> bool {
    c.eat_any(&["TEMP", "TEMPORARY", "GLOBAL TEMP", "GLOBAL TEMPORARY", "LOCAL TEMP", "LOCAL TEMPORARY"])
}

fn new_name(c: &mut Cursor<'_>, kind: ObjectKind, is_temporary: bool) -> Result<Name> {
    let mut name = object_name(c, kind)?;
    if is_temporary && name.schema.get_or_insert_with(|| temporary::ALIAS.to_owned()) != temporary::ALIAS {
        return Err(Reason::InvalidTableDefinition.error("cannot create temporary relation in non-temporary schema"));
    }
    Ok(name)
}

fn on_commit(c: &mut Cursor<'_>, name: &Name) -> Result<OnCommit> {
    if !c.eat("ON COMMIT") {
        return Ok(OnCommit::default());
    }
    if name.schema.as_deref() != Some(temporary::ALIAS) {
        return Err(Reason::InvalidTableDefinition.error("ON COMMIT can only be used on temporary tables"));
    }
    let all = [("PRESERVE ROWS", OnCommit::PreserveRows), ("DELETE ROWS", OnCommit::DeleteRows), ("DROP", OnCommit::Drop)];
    all.into_iter()
        .find(|(words, _)| c.eat(words))
        .map(|(_, action)| action)
        .ok_or_else(|| c.unexpected("PRESERVE ROWS, DELETE ROWS or DROP"))
}

fn create(c: &mut Cursor<'_>) -> Result<Ddl> {
    let or_replace = c.eat("OR REPLACE");
    let is_temporary = eat_temporary(c);
    if is_temporary && !c.is("TABLE") {
        return Err(unsupported("a temporary object other than a table", "create an ordinary one, and drop it afterwards"));
    }
    let is_unique = c.is("UNIQUE INDEX") && c.eat("UNIQUE");
    if or_replace && c.is_any(&["SCHEMA", "TABLE", "INDEX", "UNLOGGED"]) {
        return Err(c.unexpected("VIEW or MATERIALIZED VIEW"));
    }
    let kind = if c.eat("UNLOGGED TABLE") { ObjectKind::Table } else { kind(c)? };
    if kind == ObjectKind::Index {
        return create_index(c, is_unique);
    }
    let (if_not_exists, name) = (!or_replace && c.eat("IF NOT EXISTS"), new_name(c, kind, is_temporary)?);
    if kind == ObjectKind::Schema {
        return Ok(Ddl::CreateSchema { name: name.name, if_not_exists });
    }
    c.refuse(&["PARTITION OF", "OF"], "list the columns")?;
    let (start, columns) = (c.at, if c.is("(") { c.list(Cursor::identifier) } else { Ok(Vec::new()) });
    if kind == ObjectKind::Table && columns.is_err() {
        c.at = start;
        let mut actions = tables::elements(c)?;
        if c.eat("WITH") {
            actions.push(Action::SetOptions(c.options()?));
        }
        return Ok(Ddl::CreateTable { on_commit: on_commit(c, &name)?, name, if_not_exists, actions });
    }
    let (columns, options) = (columns?, if c.eat("WITH") { c.options()? } else { Vec::new() });
    let on_commit = on_commit(c, &name)?;
    c.require("AS")?;
    let with_data = kind == ObjectKind::View || c.eat_last("WITH DATA") || !c.eat_last("WITH NO DATA");
    Ok(Ddl::CreateFromQuery(QueryObject {
        kind,
        name,
        or_replace,
        if_not_exists,
        options,
        query: query(c, &columns)?,
        with_data,
        on_commit,
    }))
}

/// `SELECT … INTO t …` is `CREATE TABLE t AS SELECT … …`.
fn select_into(c: &mut Cursor<'_>) -> Result<Ddl> {
    c.at = 0;
    let head = c.text_until(&["INTO"])?;
    c.require("INTO")?;
    let is_temporary = eat_temporary(c);
    c.eat("UNLOGGED");
    c.eat("TABLE");
    let name = new_name(c, ObjectKind::Table, is_temporary)?;
    let query = if c.peek().is_some() { format!("{head} {}", c.text_until(&[])?) } else { head.to_owned() };
    let (kind, options) = (ObjectKind::Table, Vec::new());
    Ok(Ddl::CreateFromQuery(QueryObject {
        kind,
        name,
        or_replace: false,
        if_not_exists: false,
        options,
        query,
        with_data: true,
        on_commit: OnCommit::default(),
    }))
}

fn query(c: &mut Cursor<'_>, columns: &[String]) -> Result<String> {
    if c.eat_last("CHECK OPTION") {
        return Err(unsupported("WITH CHECK OPTION", "views take no writes, so remove it"));
    }
    if !c.is_any(&["SELECT", "WITH", "VALUES", "TABLE", "("]) {
        return Err(c.unexpected("a query"));
    }
    let text = if c.eat("TABLE") { format!("SELECT * FROM {}", c.text_until(&[])?) } else { c.text_until(&[])?.to_owned() };
    let names: Vec<_> = columns.iter().map(|name| quoted(name)).collect();
    Ok(if names.is_empty() { text } else { format!("SELECT * FROM (\n{text}\n) AS named ({})", names.join(", ")) })
}

fn create_index(c: &mut Cursor<'_>, is_unique: bool) -> Result<Ddl> {
    c.eat("CONCURRENTLY");
    let mut if_not_exists = c.eat("IF NOT EXISTS");
    let name = if c.is("ON") { None } else { Some(index_name(&c.identifier()?)) };
    c.require("ON")?;
    let table = object_name(c, ObjectKind::Table)?;
    if c.eat("USING") && !c.eat_any(&["btree", "hash"]) {
        return Err(unsupported("this index method", "use btree"));
    }
    let columns = c.list(|c| {
        let column = c.identifier();
        if c.is("(") {
            return Err(unsupported("an index on an expression", "compute it in a materialized view, and index that column"));
        }
        // Text sorts by code point, so another index on the column serves as well.
        if_not_exists |= !is_unique & c.eat_any(&["text_pattern_ops", "varchar_pattern_ops", "bpchar_pattern_ops"]);
        // An index only finds rows, so its order has no effect.
        c.eat_any(&["ASC", "DESC"]);
        c.eat_any(&["NULLS FIRST", "NULLS LAST"]);
        column
    })?;
    Ok(Ddl::CreateIndex { name, if_not_exists, table, columns, is_unique })
}

fn alter(c: &mut Cursor<'_>) -> Result<Ddl> {
    let kind = kind(c)?;
    let (if_exists, name) = (c.eat("IF EXISTS"), object_name(c, kind)?);
    if c.eat("OWNER TO") {
        return c.identifier().map(|_| Ddl::ChangeOwner { kind, name, if_exists });
    }
    if kind == ObjectKind::Schema {
        return Err(unsupported("this form of ALTER SCHEMA", "create another schema, and move the tables with ALTER TABLE … SET SCHEMA"));
    }
    if c.eat("RENAME TO") {
        return Ok(Ddl::Rename { kind, name, if_exists, schema: None, to: Some(c.identifier()?) });
    }
    if kind == ObjectKind::Index {
        return Err(unsupported("this form of ALTER INDEX", "drop the index, and create it again"));
    }
    if c.eat("SET SCHEMA") {
        return Ok(Ddl::Rename { kind, name, if_exists, schema: Some(c.identifier()?), to: None });
    }
    Ok(Ddl::Alter { kind, name, if_exists, actions: tables::actions(c)? })
}

fn drop_objects(c: &mut Cursor<'_>) -> Result<Ddl> {
    let kind = if c.eat("INDEX CONCURRENTLY") { ObjectKind::Index } else { kind(c)? };
    let if_exists = c.eat("IF EXISTS");
    Ok(Ddl::Drop { kind, if_exists, names: c.separated(",", |c| object_name(c, kind))?, cascade: c.cascade(), purge: c.eat("PURGE") })
}

fn comment(c: &mut Cursor<'_>) -> Result<Ddl> {
    c.require("ON")?;
    if c.is("INDEX") {
        return Err(unsupported("COMMENT ON INDEX", "comment on the table or its columns"));
    }
    let (kind, column, name) = if c.eat("COLUMN") {
        let mut path = c.path()?;
        (ObjectKind::Table, path.pop(), c.name_of(path)?)
    } else {
        let kind = kind(c)?;
        (kind, None, object_name(c, kind)?)
    };
    c.require("IS")?;
    let text = if c.eat("NULL") { None } else { Some(c.string()?).filter(|text| !text.is_empty()) };
    Ok(Ddl::Comment { kind, name, column, text })
}

fn truncate(c: &mut Cursor<'_>) -> Result<Ddl> {
    c.eat("TABLE");
    let names = c.separated(",", |c| object_name(c, ObjectKind::Table))?;
    let restart_identity = !c.eat("CONTINUE IDENTITY") && c.eat("RESTART IDENTITY");
    // It follows only foreign keys, of which there are none.
    c.cascade();
    Ok(Ddl::Truncate { names, restart_identity })
}

fn refresh(c: &mut Cursor<'_>) -> Result<Ddl> {
    c.require("MATERIALIZED VIEW")?;
    c.eat("CONCURRENTLY");
    let name = c.name()?;
    c.eat("WITH DATA");
    c.refuse(&["WITH NO DATA"], "Stele keeps a materialized view current; drop it, or pause it")?;
    Ok(Ddl::Refresh(name))
}

fn vacuum(c: &mut Cursor<'_>) -> Result<Ddl> {
    c.refuse(&["FULL"], "run `stele admin compact`")?;
    while c.eat_any(&["FREEZE", "VERBOSE", "ANALYZE"]) {}
    analyzed_tables(c).map(Ddl::Vacuum)
}

fn analyzed_tables(c: &mut Cursor<'_>) -> Result<Vec<(Name, Vec<String>)>> {
    if !c.eat("VERBOSE") && c.is("(") {
        c.list(|c| match c.eat_any(&["VERBOSE", "SKIP_LOCKED"]) {
            true => Ok(c.eat_any(&["TRUE", "FALSE", "ON", "OFF", "1", "0"])),
            false => Err(c.unexpected("VERBOSE or SKIP_LOCKED")),
        })?;
    }
    if c.peek().is_none() {
        return Ok(Vec::new());
    }
    c.separated(",", |c| Ok((c.name()?, if c.is("(") { c.list(Cursor::identifier)? } else { Vec::new() })))
}
