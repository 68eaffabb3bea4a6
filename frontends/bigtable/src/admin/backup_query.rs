//! Backup listings: the `filter`, `order_by` and `page_token` of `ListBackups`.
//!
//! A filter such as `state:READY AND NOT (name:tmp OR size_bytes < 100)` ignores case. `OR` binds more tightly than `AND`.

use super::wire::{micros, pb};
use base64::prelude::{BASE64_STANDARD, Engine};
use common::time::Micros;
use common::{Error, Result};
use prost::Message;
use prost_types::Timestamp;
use std::cmp::Ordering;

/// Bytes of a filter or an ordering.
const MAX_TEXT_BYTES: usize = 4096;
/// Nested parentheses and negations.
const MAX_DEPTH: usize = 32;

/// The value of a field.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    Text(String),
    Time(Micros),
    Number(i64),
}

type Field = fn(&pb::Backup) -> Value;
type Comparison = fn(&Value, &Value) -> bool;

/// An operator comes before its prefixes.
const OPERATORS: [(&str, Comparison); 7] =
    [("<=", Value::le), (">=", Value::ge), ("!=", Value::ne), ("<", Value::lt), (">", Value::gt), ("=", Value::eq), (":", Value::has)];

impl Value {
    fn has(&self, other: &Self) -> bool {
        if let (Self::Text(text), Self::Text(part)) = (self, other) { text.contains(part) } else { self == other }
    }

    /// A time that is not yet known is later than all others.
    fn time(time: Option<Timestamp>) -> Self {
        Self::Time(time.map_or(Micros::MAX, micros))
    }

    fn parse(field: Field, text: &str) -> Result<Self, String> {
        match field(&pb::Backup::default()) {
            Self::Text(_) => Ok(Self::Text(text.to_lowercase())),
            Self::Time(_) => Micros::parse(text).map(Self::Time),
            Self::Number(_) => text.parse().map(Self::Number).map_err(|_| format!("'{text}' is not an integer")),
        }
    }
}

fn field(name: &str) -> Result<Field, String> {
    Ok(match name.to_lowercase().as_str() {
        "name" => |backup| Value::Text(backup.name.to_lowercase()),
        "source_table" => |backup| Value::Text(backup.source_table.to_lowercase()),
        "state" => |backup| Value::Text(backup.state().as_str_name().to_lowercase()),
        "start_time" => |backup| Value::time(backup.start_time),
        "end_time" => |backup| Value::time(backup.end_time),
        "expire_time" => |backup| Value::time(backup.expire_time),
        "size_bytes" => |backup| Value::Number(backup.size_bytes),
        _ => {
            return Err(format!("'{name}' is not a field: use name, source_table, state, start_time, end_time, expire_time or size_bytes"));
        }
    })
}

/// A parsed filter.
pub enum Filter {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Compare(Field, Comparison, Value),
}

impl Filter {
    pub fn parse(text: &str) -> Result<Self> {
        Parser::parse(text, |parser| parser.conjunction(0)).map_err(|e| e.context("filter"))
    }

    pub fn matches(&self, backup: &pb::Backup) -> bool {
        match self {
            Self::All(filters) => filters.iter().all(|filter| filter.matches(backup)),
            Self::Any(filters) => filters.iter().any(|filter| filter.matches(backup)),
            Self::Not(filter) => !filter.matches(backup),
            Self::Compare(field, compare, value) => compare(&field(backup), value),
        }
    }
}

/// Sorts backups, and returns those after the token. A token holds the last backup of a page, so deletions shift no later page.
pub fn page(mut backups: Vec<pb::Backup>, order_by: &str, token: &str, size: usize) -> Result<pb::ListBackupsResponse> {
    let order_by = if order_by.trim().is_empty() { "start_time desc" } else { order_by };
    let keys = Parser::parse(order_by, Parser::ordering).map_err(|e| e.context("order_by"))?;
    if !token.is_empty() {
        let last = BASE64_STANDARD.decode(token).ok().and_then(|bytes| pb::Backup::decode(bytes.as_slice()).ok());
        let last = last.ok_or_else(|| Error::invalid("page_token is not valid: pass the next_page_token of the previous page"))?;
        backups.retain(|backup| compare(&keys, backup, &last).is_gt());
    }
    backups.sort_by(|a, b| compare(&keys, a, b));
    let next_page_token = if backups.len() > size { BASE64_STANDARD.encode(backups[size - 1].encode_to_vec()) } else { String::new() };
    backups.truncate(size);
    Ok(pb::ListBackupsResponse { backups, next_page_token })
}

fn compare(keys: &[(Field, bool)], a: &pb::Backup, b: &pb::Backup) -> Ordering {
    let mut orders = keys.iter().map(|(field, descending)| if *descending { field(b).cmp(&field(a)) } else { field(a).cmp(&field(b)) });
    orders.find(|order| order.is_ne()).unwrap_or_else(|| a.name.cmp(&b.name))
}

/// A recursive descent parser. It holds the remaining text, without leading whitespace.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn parse<T>(text: &'a str, rule: impl FnOnce(&mut Self) -> Result<T, String>) -> Result<T> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(Error::invalid(format!("it has {} bytes; at most {MAX_TEXT_BYTES} are allowed", text.len())));
        }
        let mut parser = Self(text.trim_start());
        let parsed = rule(&mut parser).map_err(Error::invalid)?;
        if parser.0.is_empty() { Ok(parsed) } else { Err(Error::invalid(format!("expected the end at '{}'", parser.0))) }
    }

    /// Sort keys, each with whether it descends.
    fn ordering(&mut self) -> Result<Vec<(Field, bool)>, String> {
        let mut keys = Vec::new();
        while keys.is_empty() || self.symbol(",") {
            keys.push((field(self.word())?, !self.keyword("asc") && self.keyword("desc")));
        }
        Ok(keys)
    }

    fn conjunction(&mut self, depth: usize) -> Result<Filter, String> {
        let mut all = Vec::new();
        while (!all.is_empty() && self.keyword("and")) || !(self.0.is_empty() || self.0.starts_with(')')) {
            let mut any = vec![self.term(depth)?];
            while self.keyword("or") {
                any.push(self.term(depth)?);
            }
            all.push(Filter::Any(any));
        }
        Ok(Filter::All(all))
    }

    fn term(&mut self, depth: usize) -> Result<Filter, String> {
        if depth > MAX_DEPTH {
            return Err(format!("it is nested more than {MAX_DEPTH} levels deep: simplify it"));
        }
        if self.keyword("not") {
            return Ok(Filter::Not(Box::new(self.term(depth + 1)?)));
        }
        if self.symbol("(") {
            let inner = self.conjunction(depth + 1)?;
            return if self.symbol(")") { Ok(inner) } else { Err("a parenthesis is not closed".into()) };
        }
        let field = field(self.word())?;
        let operator = OPERATORS.into_iter().find(|(symbol, _)| self.symbol(symbol));
        let (_, comparison) = operator.ok_or_else(|| format!("expected <, <=, >, >=, =, != or : at '{}'", self.0))?;
        Ok(Filter::Compare(field, comparison, Value::parse(field, self.literal()?)?))
    }

    fn literal(&mut self) -> Result<&'a str, String> {
        let Some(quoted) = self.0.strip_prefix('"') else {
            let text = self.take_until(|c| c.is_whitespace() || c == ')');
            return if text.is_empty() { Err("a comparison has no value".into()) } else { Ok(text) };
        };
        let (text, rest) = quoted.split_once('"').ok_or("a quote is not closed")?;
        self.0 = rest.trim_start();
        Ok(text)
    }

    fn symbol(&mut self, symbol: &str) -> bool {
        let Some(rest) = self.0.strip_prefix(symbol) else { return false };
        self.0 = rest.trim_start();
        true
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let word = Self(self.0).word();
        word.eq_ignore_ascii_case(keyword) && self.symbol(word)
    }

    fn word(&mut self) -> &'a str {
        self.take_until(|c| !c.is_ascii_alphanumeric() && c != '_')
    }

    fn take_until(&mut self, is_end: fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.0.split_at(self.0.find(is_end).unwrap_or(self.0.len()));
        self.0 = rest.trim_start();
        taken
    }
}
