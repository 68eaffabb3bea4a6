//! Label matchers with Prometheus's semantics: a missing label has the empty value, and regular expressions are anchored.

use crate::error::{Error, Result};
use crate::labels::{self, NAME_LABEL};
use crate::re2;
use regex::Regex;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The operator of a [`Matcher`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MatchOp {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `=~`
    Regex,
    /// `!~`
    NotRegex,
}

impl fmt::Display for MatchOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Regex => "=~",
            Self::NotRegex => "!~",
        })
    }
}

/// The common forms of patterns need no compiled expression.
#[derive(Debug)]
enum Pattern {
    Literals(Vec<String>),
    Prefix { prefix: String, min_bytes: usize },
    Regex { prefix: String, regex: Regex },
}

impl Pattern {
    fn parse(pattern: &str) -> Result<Self> {
        if let Some(literals) = re2::alternatives(pattern) {
            return Ok(Self::Literals(literals));
        }
        let mut rest = pattern;
        let mut prefix = re2::take_literal(&mut rest);
        if matches!(rest, ".*" | ".+") {
            return Ok(Self::Prefix { min_bytes: prefix.len() + usize::from(rest == ".+"), prefix });
        }
        if rest.contains('|') || rest.starts_with("\\Q") {
            prefix.clear();
        }
        Ok(Self::Regex { prefix, regex: re2::anchored_regex(pattern)? })
    }
}

/// A condition on one label. The metric name is the label `__name__`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "Parts", into = "Parts")]
pub struct Matcher {
    parts: Parts,
    pattern: Arc<Pattern>,
}

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Parts {
    name: String,
    op: MatchOp,
    value: String,
}

impl Matcher {
    /// Creates a matcher. Fails if a regular expression is invalid or too large.
    pub fn new(name: impl Into<String>, op: MatchOp, value: impl Into<String>) -> Result<Self> {
        Parts { name: name.into(), op, value: value.into() }.try_into()
    }

    /// `name="value"`.
    pub fn equal(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self::literal(Parts { name: name.into(), op: MatchOp::Equal, value: value.into() })
    }

    /// Matches any of one or more values.
    pub fn one_of(name: impl Into<String>, values: &[String]) -> Self {
        let mut values = values.to_vec();
        values.sort_unstable();
        values.dedup();
        let value = values.iter().map(|value| regex::escape(value)).collect::<Vec<_>>().join("|");
        Self { parts: Parts { name: name.into(), op: MatchOp::Regex, value }, pattern: Arc::new(Pattern::Literals(values)) }
    }

    fn literal(parts: Parts) -> Self {
        Self { pattern: Arc::new(Pattern::Literals(vec![parts.value.clone()])), parts }
    }

    /// The label name.
    pub fn name(&self) -> &str {
        &self.parts.name
    }

    /// The operator.
    pub fn op(&self) -> MatchOp {
        self.parts.op
    }

    /// The value or pattern as it was given.
    pub fn value(&self) -> &str {
        &self.parts.value
    }

    fn is_negated(&self) -> bool {
        matches!(self.op(), MatchOp::NotEqual | MatchOp::NotRegex)
    }

    /// Whether a label value satisfies the matcher.
    pub fn matches(&self, value: &str) -> bool {
        let found = match &*self.pattern {
            Pattern::Literals(literals) => literals.binary_search_by(|literal| literal.as_str().cmp(value)).is_ok(),
            Pattern::Prefix { prefix, min_bytes } => value.len() >= *min_bytes && value.starts_with(prefix),
            Pattern::Regex { regex, .. } => regex.is_match(value),
        };
        found != self.is_negated()
    }

    /// Whether a series without the label satisfies the matcher. An inverted index cannot answer such a matcher.
    pub fn matches_empty(&self) -> bool {
        self.matches("")
    }

    /// Whether a series satisfies the matcher.
    pub fn matches_series(&self, name: &str, labels: &str) -> bool {
        if self.name() == NAME_LABEL { self.matches(name) } else { self.matches(&labels::get(labels, self.name()).unwrap_or_default()) }
    }

    /// All matching values in order, if the matcher lists them.
    pub fn literals(&self) -> Option<&[String]> {
        match &*self.pattern {
            Pattern::Literals(literals) if !self.is_negated() => Some(literals),
            _ => None,
        }
    }

    /// A prefix of every matching value, which may be empty.
    pub fn prefix(&self) -> &str {
        match &*self.pattern {
            _ if self.is_negated() => "",
            Pattern::Prefix { prefix, .. } | Pattern::Regex { prefix, .. } => prefix,
            Pattern::Literals(literals) if literals.len() == 1 => &literals[0],
            Pattern::Literals(_) => "",
        }
    }
}

/// Whether a series satisfies every matcher.
pub fn matches_all(matchers: &[Matcher], name: &str, labels: &str) -> bool {
    matchers.iter().all(|matcher| matcher.matches_series(name, labels))
}

impl TryFrom<Parts> for Matcher {
    type Error = Error;

    fn try_from(parts: Parts) -> Result<Self> {
        Ok(match parts.op {
            MatchOp::Equal | MatchOp::NotEqual => Self::literal(parts),
            MatchOp::Regex | MatchOp::NotRegex => Self { pattern: Arc::new(Pattern::parse(&parts.value)?), parts },
        })
    }
}

impl From<Matcher> for Parts {
    fn from(matcher: Matcher) -> Self {
        matcher.parts
    }
}

impl PartialEq for Matcher {
    fn eq(&self, other: &Self) -> bool {
        self.parts == other.parts
    }
}

impl Eq for Matcher {}

impl std::hash::Hash for Matcher {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.parts.hash(state);
    }
}

impl fmt::Display for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{:?}", self.name(), self.op(), self.value())
    }
}

impl fmt::Debug for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
