//! Statement classification: the text of one statement goes in, and a [`Command`] comes out.

use super::copy::{self, Copy, CopyFrom};
use super::settings::{self, Assignment};
use crate::copy::Format;
use common::{Error, Reason, Result};
use gateway::frontend::dml::is_ddl;
use query::client::PgType;
use sql_dml::syntax::{Cursor, Dml, Kind, Operand, TableName, is_dml};

/// A parsed statement. An absent name stands for `ALL`.
#[derive(Debug)]
pub(crate) enum Command {
    Empty,
    Query(String),
    Dml(Box<Dml>),
    Ddl(String),
    CopyFrom(CopyFrom),
    CopyTo(String, Format),
    Control(Control),
    Set(Vec<Assignment>),
    Reset(Option<String>),
    Show(Option<String>),
    DiscardAll,
    DiscardTemporary,
    /// `LOCK … IN ACCESS SHARE MODE`. Readers need no lock, so it only checks the tables.
    Lock(Vec<TableName>),
    Prepare {
        name: String,
        types: Vec<PgType>,
        sql: String,
    },
    Execute {
        name: String,
        arguments: Vec<Operand>,
    },
    Deallocate(Option<String>),
    Declare {
        name: String,
        is_binary: bool,
        is_holdable: bool,
        sql: String,
    },
    Fetch(Fetch),
    Close(Option<String>),
    /// It releases something that no session has here. This is its command tag.
    NoOperation(&'static str),
}

/// Transaction control.
#[derive(Debug)]
pub(crate) enum Control {
    Begin { tag: &'static str, modes: Vec<Assignment> },
    End { commits: bool, chains: bool },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

/// `FETCH` or `MOVE`.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub cursor: String,
    pub count: u64,
    pub is_move: bool,
}

impl Command {
    /// The query that it runs.
    pub(crate) fn query(&self) -> Option<&str> {
        match self {
            Self::Query(sql) | Self::CopyTo(sql, _) | Self::Declare { sql, .. } => Some(sql),
            Self::Dml(dml) => dml.source_query(),
            _ => None,
        }
    }
}

pub(crate) fn parse(sql: &str) -> Result<Command> {
    let cursor = &mut Cursor::new(sql);
    let verb = cursor.advance().text.to_ascii_lowercase();
    let command = match verb.as_str() {
        "" => Command::Empty,
        "insert" | "update" | "delete" | "merge" | "with" | "select" if is_dml(sql) => return Ok(Command::Dml(Box::new(Dml::parse(sql)?))),
        "copy" => match copy::parse(cursor)? {
            Copy::From(copy) => Command::CopyFrom(copy),
            Copy::To(sql, format) => Command::CopyTo(sql, format),
        },
        "begin" | "start" | "commit" | "end" | "rollback" | "abort" | "savepoint" | "release" => Command::Control(control(&verb, cursor)?),
        // No constraint that Stele enforces is deferrable.
        "set" if cursor.eat("constraints") => cursor.text_until(&[]).map(|_| Command::NoOperation("SET CONSTRAINTS"))?,
        "set" => Command::Set(settings::set(cursor)?),
        "reset" => Command::Reset(unless_all(cursor, settings::name)?),
        "show" if !cursor.sees(&["tables", "columns", "functions", "create", "full"]) => Command::Show(unless_all(cursor, settings::name)?),
        "discard" => discard(cursor)?,
        "lock" => lock(cursor)?,
        "prepare" => prepare(cursor)?,
        "execute" => {
            let name = cursor.name()?;
            Command::Execute { name, arguments: if cursor.is_at_end() { Vec::new() } else { cursor.tuple(Operand::parse)? } }
        }
        "deallocate" => {
            cursor.eat("prepare");
            Command::Deallocate(unless_all(cursor, Cursor::name)?)
        }
        "declare" => declare(cursor)?,
        "fetch" | "move" => Command::Fetch(fetch(cursor, verb == "move")?),
        "close" => Command::Close(unless_all(cursor, Cursor::name)?),
        "unlisten" => cursor.text_until(&[]).map(|_| Command::NoOperation("UNLISTEN"))?,
        "table" => Command::Query(format!("select * from {}", cursor.text_until(&[])?)),
        _ if is_ddl(sql) => return Ok(Command::Ddl(sql.to_owned())),
        _ => return refusal(&verb).map_or_else(|| Ok(Command::Query(sql.to_owned())), Err),
    };
    if cursor.is_at_end() { Ok(command) } else { Err(cursor.error()) }
}

fn refusal(verb: &str) -> Option<Error> {
    let advice = match verb {
        "grant" | "revoke" => "define access in the project's access files",
        "call" | "checkpoint" | "cluster" | "do" | "listen" | "load" | "notify" | "reindex" => "Stele runs queries, DML, DDL and COPY",
        _ => return None,
    };
    Some(Reason::FeatureNotSupported.error(format!("{} is not supported: {advice}", verb.to_ascii_uppercase())))
}

fn unless_all<'a>(cursor: &mut Cursor<'a>, name: fn(&mut Cursor<'a>) -> Result<String>) -> Result<Option<String>> {
    (!cursor.eat("all")).then(|| name(cursor)).transpose()
}

fn control(verb: &str, cursor: &mut Cursor<'_>) -> Result<Control> {
    let savepoint = |cursor: &mut Cursor<'_>| {
        cursor.eat("savepoint");
        cursor.name()
    };
    match verb {
        "savepoint" => return cursor.name().map(Control::Savepoint),
        "release" => return savepoint(cursor).map(Control::Release),
        _ => cursor.eat_any(&["work", "transaction"]),
    };
    Ok(match verb {
        "begin" => Control::Begin { tag: "BEGIN", modes: settings::transaction_modes(cursor)? },
        "start" => Control::Begin { tag: "START TRANSACTION", modes: settings::transaction_modes(cursor)? },
        "rollback" if cursor.eat("to") => Control::RollbackTo(savepoint(cursor)?),
        _ => Control::End { commits: matches!(verb, "commit" | "end"), chains: !cursor.eat("and no chain") && cursor.eat("and chain") },
    })
}

fn discard(cursor: &mut Cursor<'_>) -> Result<Command> {
    Ok(match cursor.eat_any(&["all", "plans", "sequences", "temp", "temporary"]).ok_or_else(|| cursor.error())? {
        "all" => Command::DiscardAll,
        "plans" => Command::NoOperation("DISCARD PLANS"),
        "sequences" => Command::NoOperation("DISCARD SEQUENCES"),
        _ => Command::DiscardTemporary,
    })
}

fn lock(cursor: &mut Cursor<'_>) -> Result<Command> {
    cursor.eat("table");
    let tables = cursor.list(|cursor| {
        cursor.eat("only");
        cursor.table()
    })?;
    if !cursor.eat("in access share mode") {
        return Err(Reason::FeatureNotSupported
            .error("LOCK is supported only IN ACCESS SHARE MODE: for a stable view of a table, use BEGIN READ ONLY"));
    }
    cursor.eat("nowait");
    Ok(Command::Lock(tables))
}

fn prepare(cursor: &mut Cursor<'_>) -> Result<Command> {
    let name = cursor.name()?;
    if name == "transaction" && cursor.next.kind == Kind::String {
        return Err(Reason::FeatureNotSupported.error("two-phase commit is not supported: use COMMIT"));
    }
    let types = if cursor.sees(&["("]) { cursor.tuple(|cursor| cursor.type_name().ok_or_else(|| cursor.error()))? } else { Vec::new() };
    cursor.expect("as")?;
    if !cursor.sees(&["select", "with", "values", "table", "(", "insert", "delete", "update", "merge"]) {
        return Err(cursor.error());
    }
    Ok(Command::Prepare { name, types, sql: cursor.text_until(&[])?.to_owned() })
}

fn declare(cursor: &mut Cursor<'_>) -> Result<Command> {
    let (name, mut is_binary) = (cursor.name()?, false);
    while let Some(option) = cursor.eat_any(&["binary", "insensitive", "asensitive", "no scroll", "scroll"]) {
        is_binary |= option == "binary";
    }
    cursor.expect("cursor")?;
    let is_holdable = cursor.eat_any(&["with hold", "without hold"]) == Some("with hold");
    cursor.expect("for")?;
    let sql = cursor.text_until(&["for read only"])?.to_owned();
    cursor.eat("for read only");
    Ok(Command::Declare { name, is_binary, is_holdable, sql })
}

fn fetch(cursor: &mut Cursor<'_>, is_move: bool) -> Result<Fetch> {
    cursor.eat_any(&["next", "forward"]);
    if cursor.sees(&["prior", "first", "last", "absolute", "relative", "backward", "-"]) {
        return Err(Reason::FeatureNotSupported.error("a cursor can only scan forward: write NEXT, ALL or a number of rows"));
    }
    let kind = cursor.next.kind;
    let count = match kind {
        Kind::Number => cursor.advance().text.parse().map_err(|_| cursor.error())?,
        _ if cursor.eat("all") => u64::MAX,
        _ => 1,
    };
    cursor.eat_any(&["from", "in"]);
    Ok(Fetch { cursor: cursor.name()?, count, is_move })
}
