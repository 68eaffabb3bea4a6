//! `COPY`, with options in parentheses or in the syntax before PostgreSQL 9.0.

use crate::copy::Format;
use common::{Reason, Result};
use sql_dml::syntax::{Cursor, TableName, quoted_name, tokens};

/// DuckDB reads a table that it has just created with this condition, which all rows meet.
const ALL_PAGES: &str = "ctid BETWEEN '(0,0)'::tid AND '(4294967295,0)'::tid";

#[derive(Debug)]
pub(crate) struct CopyFrom {
    pub table: TableName,
    pub columns: Option<Vec<String>>,
    pub format: Format,
}

pub(super) enum Copy {
    From(CopyFrom),
    /// A query, and the format of its rows.
    To(String, Format),
}

pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Copy> {
    let query = if cursor.eat("(") {
        let mut query = cursor.text_until(&[])?.to_owned();
        let all_pages = tokens(&query).map(|token| token.start).find(|at| query[*at..].starts_with(ALL_PAGES));
        if let Some(at) = all_pages {
            query.replace_range(at..at + ALL_PAGES.len(), "true");
        }
        cursor.expect(")").map(|()| query)?
    } else {
        let table = cursor.table()?;
        let columns = cursor.sees(&["("]).then(|| cursor.tuple(Cursor::name)).transpose()?;
        if cursor.eat("from stdin") {
            return Ok(Copy::From(CopyFrom { table, columns, format: format(cursor)? }));
        }
        let list = columns.map_or_else(|| "*".to_owned(), |columns| quoted(&columns, ", "));
        format!("select {list} from {}", quoted(table.dataset.iter().chain([&table.name]), "."))
    };
    match cursor.eat_any(&["to stdout", "to", "from"]) {
        Some("to stdout") => Ok(Copy::To(query, format(cursor)?)),
        Some(_) => Err(Reason::FeatureNotSupported
            .error("COPY cannot use the server's files or programs: write FROM STDIN or TO STDOUT, or use \\copy")),
        None => Err(cursor.error()),
    }
}

fn quoted<'a>(names: impl IntoIterator<Item = &'a String>, separator: &str) -> String {
    names.into_iter().map(|name| quoted_name(name)).collect::<Vec<_>>().join(separator)
}

fn format(cursor: &mut Cursor<'_>) -> Result<Format> {
    cursor.eat("with");
    let mut options = if cursor.sees(&["("]) { cursor.tuple(option)? } else { Vec::new() };
    while !cursor.is_at_end() {
        cursor.count(1)?;
        options.push(old_option(cursor)?);
    }
    Format::with_options(&options).map_err(|e| e.reason.error(e.message))
}

fn option(cursor: &mut Cursor<'_>) -> Result<(String, Vec<String>)> {
    let name = cursor.name()?;
    let values = match cursor.next.text {
        "," | ")" => Vec::new(),
        "(" => cursor.tuple(Cursor::name)?,
        "*" => vec![cursor.advance().text.to_owned()],
        _ => vec![cursor.option_value()?],
    };
    Ok((name, values))
}

fn old_option(cursor: &mut Cursor<'_>) -> Result<(String, Vec<String>)> {
    if let Some(name) = cursor.eat_any(&["force quote", "force not null", "force null"]) {
        return Ok((name.replace(' ', "_"), if cursor.eat("*") { vec!["*".to_owned()] } else { cursor.list(Cursor::name)? }));
    }
    let name = cursor.name()?;
    cursor.eat("as");
    Ok(match name.as_str() {
        "where" => return Err(Reason::FeatureNotSupported.error("COPY with WHERE is not supported: filter the rows before sending them")),
        "csv" | "binary" => ("format".to_owned(), vec![name]),
        "header" | "freeze" => (name, Vec::new()),
        _ => (name, vec![cursor.string()?]),
    })
}
