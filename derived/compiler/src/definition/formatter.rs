//! Formatter for definition and SQL files: text in, canonical text out.
//!
//! The canonical layout has keys in a fixed order, SQL keywords in lower case and no trailing whitespace. Comments are preserved.
//! Formatting a definition fails if it would change the file's meaning.

use super::problem::Problem;
use super::yaml;
use serde_json::Value;

/// The canonical order of a definition's keys.
const KEY_ORDER: [&str; 43] = [
    "name",
    "kind",
    "renamed_from",
    "description",
    "owner",
    "tags",
    "columns",
    "tests",
    "untag",
    "purpose",
    "subject",
    "strategy",
    "refresh",
    "expired",
    "window",
    "time_column",
    "meaning",
    "start",
    "schedule",
    "eager",
    "consistency",
    "target_lag",
    "time_zone",
    "sql_types",
    "unique_index",
    "min_interval",
    "repair_interval",
    "late",
    "keep",
    "history",
    "read_replicas",
    "key",
    "indexes",
    "inputs",
    "freshness",
    "retries",
    "timeout",
    "memory",
    "distribute",
    "runner",
    "resources",
    "exports",
    "sql_version",
];

/// Words of SQL that are written in lower case.
const KEYWORDS: [&str; 73] = [
    "all",
    "and",
    "as",
    "asc",
    "between",
    "by",
    "case",
    "cast",
    "cross",
    "current",
    "desc",
    "distinct",
    "else",
    "end",
    "escape",
    "except",
    "exists",
    "false",
    "filter",
    "following",
    "from",
    "full",
    "group",
    "having",
    "ilike",
    "in",
    "inner",
    "intersect",
    "interval",
    "is",
    "join",
    "lateral",
    "left",
    "like",
    "limit",
    "not",
    "null",
    "nulls",
    "offset",
    "on",
    "or",
    "order",
    "outer",
    "over",
    "partition",
    "preceding",
    "range",
    "recursive",
    "right",
    "row",
    "rows",
    "select",
    "similar",
    "then",
    "to",
    "true",
    "unbounded",
    "union",
    "unnest",
    "using",
    "values",
    "when",
    "where",
    "window",
    "with",
    "within",
    "first",
    "last",
    "ties",
    "cube",
    "rollup",
    "grouping",
    "sets",
];

/// Replaces newlines inside quoted SQL text while whitespace is normalized, so that the text stays intact. YAML and SQL never
/// contain it.
const NEWLINE_MASK: &str = "\0";

/// A definition in the one layout.
///
/// # Errors
/// If the file does not parse, or its layout is one that cannot be changed without a change of meaning.
pub fn definition(file: &str, text: &str) -> Result<String, Problem> {
    let meaning = yaml::parse(file, text)?;
    let laid = match blocks(text) {
        Some((head, blocks)) => join(&head, blocks),
        None => plain(text),
    };
    let same = yaml::parse(file, &laid).is_ok_and(|after| without_layout(meaning) == without_layout(after));
    match same {
        true => Ok(laid),
        false => Err(Problem::in_file(file, "cannot format the file without changing its meaning: put each key at the start of a line")),
    }
}

/// A SQL file in the one layout.
#[must_use]
pub fn sql(text: &str) -> String {
    plain(&lower_keywords(text))
}

/// What a definition says, with its SQL in the one layout.
fn without_layout(mut value: Value) -> Value {
    if let Some(Value::String(text)) = value.get_mut("sql") {
        *text = sql(text).trim().to_owned();
    }
    value
}

/// A top-level key with the comments above it and all lines of its value.
struct Block {
    key: String,
    lines: Vec<String>,
}

/// The comment at the head of a file and its blocks; `None` if it is not written in blocks.
fn blocks(text: &str) -> Option<(Vec<String>, Vec<Block>)> {
    let (mut head, mut above, mut blocks): (Vec<String>, Vec<String>, Vec<Block>) = (Vec::new(), Vec::new(), Vec::new());
    let mut in_text = false;
    for line in text.lines() {
        let indented = line.starts_with([' ', '\t']);
        match (line.trim().is_empty(), indented, blocks.last_mut()) {
            // Within a block of text a line that looks like a comment is text.
            (true, _, Some(block)) if in_text => block.lines.push(line.to_owned()),
            (_, true, Some(block)) => {
                block.lines.append(&mut above);
                block.lines.push(line.to_owned());
            }
            (true, ..) => above.push(String::new()),
            _ if line.starts_with('#') => above.push(line.to_owned()),
            // Items of a list may stand as far left as its key.
            (_, _, Some(block)) if line.starts_with("- ") => {
                block.lines.append(&mut above);
                block.lines.push(line.to_owned());
            }
            _ => {
                let (key, value) =
                    line.split_once(':').filter(|(key, _)| !key.is_empty() && key.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'))?;
                if blocks.is_empty() {
                    head = std::mem::take(&mut above);
                }
                in_text = value.trim_start().starts_with(['|', '>']);
                let mut lines = std::mem::take(&mut above);
                lines.push(line.to_owned());
                blocks.push(Block { key: key.to_owned(), lines });
            }
        }
    }
    blocks.last_mut()?.lines.append(&mut above);
    Some((head, blocks))
}

fn join(head: &[String], mut blocks: Vec<Block>) -> String {
    let place = |block: &Block| match KEY_ORDER.iter().position(|key| *key == block.key) {
        Some(at) => at,
        None if block.key == "sql" => KEY_ORDER.len() + 1,
        None => KEY_ORDER.len(),
    };
    blocks.sort_by_key(place);
    let mut lines: Vec<String> = head.to_vec();
    for block in blocks {
        match block.key == "sql" {
            true => {
                // Comments above it are no SQL.
                let (above, own) = block.lines.split_at(block.lines.iter().position(|line| line.starts_with("sql:")).unwrap_or_default());
                lines.extend_from_slice(above);
                lines.push(lower_keywords(&own.join("\n")));
            }
            false => lines.extend(block.lines),
        }
    }
    plain(&lines.join("\n"))
}

/// Without tabs and spaces at the ends of lines, and without more than one empty line in a row.
fn plain(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut empty = true;
    for line in text.lines() {
        let bare = line.trim_start_matches([' ', '\t']);
        let indent: String = line[..line.len() - bare.len()].replace('\t', "  ");
        let line = format!("{indent}{bare}");
        let line = line.trim_end();
        if !(line.is_empty() && empty) {
            out.push_str(line);
            out.push('\n');
        }
        empty = line.is_empty();
    }
    let end = out.trim_end().len();
    out.truncate(end);
    out.push('\n');
    out.replace(NEWLINE_MASK, "\n")
}

/// Keywords outside of texts, comments, quoted names and templates in lower case, and ends of lines within texts [`NEWLINE_MASK`].
fn lower_keywords(sql: &str) -> String {
    let mut out = String::with_capacity(sql.len());
    let mut rest = sql;
    while !rest.is_empty() {
        let (piece, after) = rest.split_at(first_piece(rest));
        let is_name = out.ends_with('.') || after.starts_with('.');
        let is_text = piece.ends_with(['\'', '"', '$']) && !piece.starts_with("--");
        match piece {
            _ if !is_name && KEYWORDS.iter().any(|k| k.eq_ignore_ascii_case(piece)) => out.push_str(&piece.to_ascii_lowercase()),
            _ if is_text => out.push_str(&piece.replace('\n', NEWLINE_MASK)),
            _ => out.push_str(piece),
        }
        rest = after;
    }
    out
}

/// Bytes of the word, text, comment, template or sign that some SQL begins with.
fn first_piece(sql: &str) -> usize {
    const ENCLOSED: [(&str, &str); 7] = [("'", "'"), ("\"", "\""), ("--", "\n"), ("/*", "*/"), ("{{", "}}"), ("{%", "%}"), ("{#", "#}")];
    if let Some(text) = sql.strip_prefix("E'").or(sql.strip_prefix("e'")) {
        return sql.len() - after_escaped(text).len();
    }
    let tag = sql.strip_prefix('$').and_then(|rest| rest.split_once('$')).map(|(tag, _)| tag);
    let dollars = tag.filter(|tag| tag.chars().all(|c| c.is_alphanumeric() || c == '_')).map(|tag| &sql[..tag.len() + 2]);
    if let Some((open, close)) = dollars.map(|mark| (mark, mark)).or(ENCLOSED.into_iter().find(|(open, _)| sql.starts_with(open))) {
        return sql[open.len()..].find(close).map_or(sql.len(), |at| open.len() + at + close.len());
    }
    let word = sql.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(sql.len());
    word.max(sql.chars().next().map_or(0, char::len_utf8))
}

/// What follows a text, in which a backslash or a quote goes before a quote that does not end it.
fn after_escaped(text: &str) -> &str {
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\'' if !chars.as_str().starts_with('\'') => break,
            '\'' | '\\' => drop(chars.next()),
            _ => {}
        }
    }
    chars.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_and_comments_stay_with_them() {
        let text = "# yaml-language-server: x\n\n# about sql\nsql: |\n  SELECT a, 'FROM'  \n\n\n  -- FROM here\n  FROM {{ FROM }}.T\tWHERE \"ON\" = 1\nkey:\n- partition: [a]\n# the name\nname: a.b\n";
        let laid = definition("f.yaml", text).unwrap();
        assert_eq!(
            laid,
            "# yaml-language-server: x\n\n# about sql\n# the name\nname: a.b\nkey:\n- partition: [a]\nsql: |\n  select a, 'FROM'\n\n  -- FROM here\n  from {{ FROM }}.T\twhere \"ON\" = 1\n"
        );
        assert_eq!(definition("f.yaml", &laid).unwrap(), laid, "laid out twice is laid out once");
    }

    #[test]
    fn what_is_not_written_in_blocks_is_left_alone() {
        assert_eq!(definition("f.yaml", "{name: a.b, sql: select 1}").unwrap(), "{name: a.b, sql: select 1}\n");
        assert!(definition("f.yaml", "a: [\n").is_err());
    }

    #[test]
    fn sql_keeps_names_texts_comments_and_templates() {
        assert_eq!(
            sql("SELECT t.ORDER, Date, 'IS' /* OR */\n\n\n\tFROM raw.T AS t -- ON\nORDER BY 1"),
            "select t.ORDER, Date, 'IS' /* OR */\n\n  from raw.T as t -- ON\norder by 1\n"
        );
        assert_eq!(sql("{% if x IN y %}SELECT 1{% endif %}"), "{% if x IN y %}select 1{% endif %}\n");
        assert_eq!(sql("select 'é FROM"), "select 'é FROM\n", "an open text stays");
    }

    #[test]
    fn no_text_is_changed() {
        for text in ["'a  \n\tb\n\n\nc'", r"E'it\'s NOT '' NULL\\'", "$$ \n OR \n$$", "$q$A OR $$ B$q$"] {
            assert_eq!(sql(&format!("SELECT {text} AS x  \n")), format!("select {text} as x\n"));
        }
        let laid = definition("f.yaml", "name: a.b\n# it's two\nsql: |\n  SELECT 'a  \n\n\n  OR' AS x  \n").unwrap();
        assert_eq!(laid, "name: a.b\n# it's two\nsql: |\n  select 'a  \n\n\n  OR' as x\n");
    }
}
