//! Tab completion of keywords, tables and columns.

use super::output::grid;
use crate::client::Client;
use rustyline::completion::Completer;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

const KEYWORDS: &str = "all analyze and array as asc avg between by case cast coalesce count cross current_date current_timestamp \
    date_trunc desc describe distinct else end except exists explain extract false filter first from full group having ilike in inner \
    intersect interval is join last lateral left like limit max min not null nulls offset on or order outer over partition qualify \
    recursive right rollup select show sum then timestamp true union unnest using values when where window with";
/// The words that a table name follows.
const BEFORE_TABLE: [&str; 4] = ["from", "join", "describe", "\\d"];
const COLUMNS: &str = "select table_schema, table_name, column_name from information_schema.columns limit 200000";
const MAX_AGE: Duration = Duration::from_secs(60);
/// The prompt does not react while names load.
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// The columns of each table. All names are written as SQL needs them.
type Tables = BTreeMap<String, Vec<String>>;

/// The editor's completer. It loads names at the first Tab, with the user's rights.
pub struct Completion {
    client: Client,
    cache: RefCell<Option<(Instant, Tables)>>,
    /// The earlier lines of the statement.
    pub earlier: String,
}

impl Completion {
    pub fn new(client: Client) -> Self {
        Self { client, cache: RefCell::default(), earlier: String::new() }
    }

    /// If the query fails, only keywords are completed.
    async fn load(&self) -> Tables {
        let found = tokio::time::timeout(LOAD_TIMEOUT, grid(&self.client, COLUMNS)).await;
        let mut tables = Tables::new();
        for row in found.into_iter().flatten().flat_map(|grid| grid.rows) {
            if let [Some(dataset), Some(table), Some(column)] = &row[..]
                && row.iter().flatten().all(|name| crate::print::escape_line(name) == name.as_str())
            {
                tables.entry(format!("{}.{}", identifier(dataset), identifier(table))).or_default().push(identifier(column));
            }
        }
        tables
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(&self, line: &str, cursor: usize, _: &rustyline::Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        let mut cache = self.cache.borrow_mut();
        cache.take_if(|(loaded, _)| loaded.elapsed() > MAX_AGE);
        let (_, tables) = cache.get_or_insert_with(|| (Instant::now(), Handle::current().block_on(self.load())));
        let start = line[..cursor].trim_end_matches(is_in_name).len();
        let before = format!("{}{}", self.earlier, &line[..start]);
        Ok((start, candidates(tables, &before, &line[start..cursor], &line[cursor..])))
    }
}

impl rustyline::hint::Hinter for Completion {
    type Hint = String;
}
impl rustyline::highlight::Highlighter for Completion {}
impl rustyline::validate::Validator for Completion {}
impl rustyline::Helper for Completion {}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '.' | '"')
}

fn identifier(name: &str) -> String {
    let is_plain = name.chars().enumerate().all(|(at, c)| c.is_ascii_lowercase() || c == '_' || (at > 0 && c.is_ascii_digit()));
    if is_plain && !KEYWORDS.split(' ').any(|keyword| keyword == name) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

/// The replacements for `word`. Columns are those of the tables that the statement names, or of all if it names none yet.
fn candidates(tables: &Tables, before: &str, word: &str, after: &str) -> Vec<String> {
    let fold = |name: &str| name.replace('"', "").to_lowercase();
    let mut found: BTreeSet<String> = tables.keys().cloned().collect();
    let previous = before.split_whitespace().next_back().unwrap_or_default().to_lowercase();
    if !BEFORE_TABLE.contains(&previous.as_str()) {
        let words: BTreeSet<String> = [before, after].iter().flat_map(|text| text.split(|c| !is_in_name(c))).map(fold).collect();
        let is_named = |table: &String| words.contains(&fold(table));
        let names_none = !tables.keys().any(is_named);
        let qualifier = &word[..word.rfind('.').map_or(0, |dot| dot + 1)];
        let columns = tables.iter().filter(|(table, _)| names_none || is_named(table)).flat_map(|(_, columns)| columns);
        found.extend(columns.map(|column| format!("{qualifier}{column}")));
        if previous.is_empty() || previous.ends_with(';') {
            found.clear();
        }
        let is_upper = word.starts_with(char::is_uppercase);
        found.extend(KEYWORDS.split(' ').map(|keyword| if is_upper { keyword.to_uppercase() } else { keyword.to_owned() }));
    }
    let prefix = fold(word);
    found.into_iter().filter(|name| fold(name).starts_with(&prefix)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_decides_what_is_offered() {
        let table = |name: &str, columns: [&str; 2]| (name.to_owned(), columns.map(identifier).to_vec());
        let tables = Tables::from([table("shop.orders", ["seller", "Zip code"]), table("raw.events", ["session", "at"])]);
        assert_eq!(candidates(&tables, "", "SE", ""), ["SELECT"]);
        assert_eq!(candidates(&tables, "select * FROM\n", "s", ""), ["shop.orders"]);
        assert_eq!(candidates(&tables, "select ", "se", ""), ["select", "seller", "session"]);
        assert_eq!(candidates(&tables, "select ", "o.se", " from shop.orders o"), ["o.seller"]);
        assert_eq!(candidates(&tables, "select ", "zi", ""), ["\"Zip code\""]);
    }
}
