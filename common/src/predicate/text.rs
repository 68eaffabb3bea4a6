//! Text predicates: tests of a string, or of `document->>'member'`. Label matchers reach tablets in this form.

use super::Comparison;
use crate::value::documents::{as_text, member};
use crate::{Error, Result};
use regex::Regex;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// A condition on a text that may be null.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TextTest {
    /// The member of a JSON object that is tested. With `None`, the column itself is.
    pub member: Option<String>,
    /// Decides for a text that is not null.
    pub rule: TextRule,
    /// Whether the result of `rule` is inverted.
    pub negated: bool,
    /// The result for null, and for a missing member.
    pub accepts_null: bool,
}

/// A condition on a text that is not null.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TextRule {
    /// Equality with one of these, which are sorted. See [`Self::one_of`].
    In(Vec<String>),
    /// A comparison by bytes.
    Compare(Comparison, String),
    /// A match anywhere in the text.
    Matches(Pattern),
}

/// A compiled regular expression, which is serialized as its source.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern(Arc<Regex>);

impl Pattern {
    /// The source.
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl TryFrom<String> for Pattern {
    type Error = Error;

    fn try_from(source: String) -> Result<Self> {
        Regex::new(&source).map(|regex| Self(Arc::new(regex))).map_err(|e| Error::invalid(format!("invalid regular expression: {e}")))
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.as_str().to_owned()
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl TextRule {
    /// Equality with one of `texts`, in any order.
    #[must_use]
    pub fn one_of(mut texts: Vec<String>) -> Self {
        texts.sort_unstable();
        texts.dedup();
        Self::In(texts)
    }
}

impl TextTest {
    /// A test that null fails, like a comparison in SQL.
    #[must_use]
    pub fn new(member: Option<String>, rule: TextRule) -> Self {
        Self { member, rule, negated: false, accepts_null: false }
    }

    /// `IS NULL` if `is_null`, else `IS NOT NULL`.
    #[must_use]
    pub fn null(member: Option<String>, is_null: bool) -> Self {
        Self { member, rule: TextRule::In(Vec::new()), negated: !is_null, accepts_null: is_null }
    }

    /// Tests the value of the column.
    #[must_use]
    pub fn passes(&self, column: Option<&str>) -> bool {
        match &self.member {
            Some(name) => self.accepts(column.and_then(|document| member(document, name)).and_then(as_text).as_deref()),
            None => self.accepts(column),
        }
    }

    /// Tests the values of a column. A run of equal values is tested once.
    pub fn passes_each<'a>(&self, column: impl Iterator<Item = Option<&'a str>>) -> impl Iterator<Item = bool> {
        column.scan((None, self.accepts_null), |last, value| {
            if last.0 != value {
                *last = (value, self.passes(value));
            }
            Some(last.1)
        })
    }

    /// Tests a text that is already extracted from its document.
    #[must_use]
    pub fn accepts(&self, text: Option<&str>) -> bool {
        let Some(text) = text else { return self.accepts_null };
        let holds = match &self.rule {
            TextRule::In(texts) => texts.binary_search_by(|other| other.as_str().cmp(text)).is_ok(),
            TextRule::Compare(comparison, other) => comparison.accepts(text.cmp(other)),
            TextRule::Matches(pattern) => pattern.0.is_match(text),
        };
        holds != self.negated
    }

    /// The only texts that pass, if it lists them.
    #[must_use]
    pub fn listed(&self) -> Option<&[String]> {
        match &self.rule {
            TextRule::In(texts) if !self.negated => Some(texts),
            _ => None,
        }
    }
}

/// The part of a condition that follows the column's name.
impl fmt::Display for TextTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.member {
            write!(f, "->>'{name}'")?;
        }
        let not = if self.negated { "not " } else { "" };
        match &self.rule {
            TextRule::In(texts) if texts.is_empty() && self.negated != self.accepts_null => return write!(f, " is {not}null"),
            TextRule::In(texts) if texts.len() == 1 => write!(f, " {} '{}'", if self.negated { "<>" } else { "=" }, texts[0]),
            TextRule::In(texts) => write!(f, " {not}in {} values", texts.len()),
            TextRule::Compare(comparison, text) => write!(f, " {not}{comparison} '{text}'"),
            TextRule::Matches(pattern) => write!(f, " {}~ '{}'", if self.negated { "!" } else { "" }, pattern.as_str()),
        }?;
        f.write_str(if self.accepts_null { " or null" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_member_is_null() {
        let documents = [Some(r#"{"a":"x\"y"}"#), Some(r#"{"a":"z"}"#), Some(r#"{"b":"z"}"#), Some(r#"{"a":null}"#), Some("[1"), None];
        let results = |test: TextTest| test.passes_each(documents.into_iter()).map(u8::from).collect::<Vec<_>>();
        let equal = TextTest::new(Some("a".into()), TextRule::one_of(vec!["x\"y".into(), "q".into()]));
        assert_eq!(results(equal.clone()), [1, 0, 0, 0, 0, 0]);
        assert_eq!(results(TextTest { negated: true, ..equal }), [0, 1, 0, 0, 0, 0]);
        assert_eq!(results(TextTest::null(Some("a".into()), true)), [0, 0, 1, 1, 1, 1]);
        assert_eq!(results(TextTest::null(Some("a".into()), false)), [1, 1, 0, 0, 0, 0]);
    }
}
