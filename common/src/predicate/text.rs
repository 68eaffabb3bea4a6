//! Text predicates: tests of a string, or of `document->>'member'`. Label matchers reach tablets in this form.

use super::Comparison;
use crate::value::documents::{as_text, member};
use crate::{Error, Result};
use arrow::array::{Array, BooleanBufferBuilder, StringArray};
use arrow::buffer::BooleanBuffer;
use memchr::memmem::Finder;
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
pub struct Pattern(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    regex: Regex,
    /// Searches for the [`required_literal`].
    prefilter: Option<Finder<'static>>,
}

impl Pattern {
    /// The source.
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.regex.as_str()
    }

    /// Which texts match, by one search through all their bytes. The results of nulls are arbitrary. `None` without a prefilter.
    fn search(&self, texts: &StringArray) -> Option<BooleanBuffer> {
        let (prefilter, offsets) = (self.0.prefilter.as_ref()?, texts.value_offsets());
        let is_literal = self.as_str().strip_prefix(DOT_ALL).is_some_and(|rest| rest.as_bytes() == prefilter.needle());
        let (data, mut matches) = (&texts.value_data()[..offsets[texts.len()] as usize], BooleanBufferBuilder::new(texts.len()));
        matches.append_n(texts.len(), false);
        let mut row = 0;
        while let Some(distance) = prefilter.find(&data[offsets[row] as usize..]) {
            let start = offsets[row] as usize + distance;
            row += offsets[row + 1..].iter().take_while(|end| **end as usize <= start).count();
            let is_inside = start + prefilter.needle().len() <= offsets[row + 1] as usize;
            matches.set_bit(row, is_inside && (is_literal || self.0.regex.is_match(texts.value(row))));
            row += 1;
        }
        Some(matches.finish())
    }
}

/// The flag with which the regular expression of a `LIKE` pattern begins.
const DOT_ALL: &str = "(?s)";

/// The longest text that every match contains. It is never empty. `None` for a regular expression that is more than a `LIKE` pattern.
fn required_literal(source: &str) -> Option<String> {
    let (mut chars, mut literals) = (source.strip_prefix(DOT_ALL).unwrap_or(source).chars().peekable(), vec![String::new()]);
    while let Some(next) = chars.next() {
        match next {
            '.' | '^' | '$' => {
                chars.next_if_eq(&'*');
                literals.push(String::new());
            }
            '\\' => literals.last_mut()?.push(chars.next().filter(|escaped| r"\.+*?()|[]{}^$#&-~".contains(*escaped))?),
            '+' | '*' | '?' | '(' | ')' | '|' | '[' | ']' | '{' | '}' => return None,
            _ => literals.last_mut()?.push(next),
        }
    }
    literals.into_iter().max_by_key(String::len).filter(|literal| !literal.is_empty())
}

impl TryFrom<String> for Pattern {
    type Error = Error;

    fn try_from(source: String) -> Result<Self> {
        let regex = Regex::new(&source).map_err(|e| Error::invalid(format!("invalid regular expression: {e}")))?;
        let prefilter = required_literal(&source).map(|literal| Finder::new(&literal).into_owned());
        Ok(Self(Arc::new(Compiled { regex, prefilter })))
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

    /// One bit for each value of a column: whether it passes.
    #[must_use]
    pub fn mask(&self, column: &StringArray) -> BooleanBuffer {
        let matches = match &self.rule {
            TextRule::Matches(pattern) if self.member.is_none() => pattern.search(column),
            _ => None,
        };
        let Some(matches) = matches else { return self.passes_each(column.iter()).collect() };
        let passing = if self.negated { !&matches } else { matches };
        match column.nulls() {
            Some(valid) if self.accepts_null => &passing | &!valid.inner(),
            Some(valid) => &passing & valid.inner(),
            None => passing,
        }
    }

    /// Tests a text that is already extracted from its document.
    #[must_use]
    pub fn accepts(&self, text: Option<&str>) -> bool {
        let Some(text) = text else { return self.accepts_null };
        let holds = match &self.rule {
            TextRule::In(texts) => texts.binary_search_by(|other| other.as_str().cmp(text)).is_ok(),
            TextRule::Compare(comparison, other) => comparison.accepts(text.cmp(other)),
            TextRule::Matches(pattern) => pattern.0.regex.is_match(text),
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

    #[test]
    fn a_search_of_all_bytes_agrees_with_a_test_of_each_text() {
        let pieces = ["", "a", "b", "ab", ".", "é", "\n", "A"];
        let texts = (0..512).map(|n| (n % 11 != 0).then(|| [pieces[n % 8], pieces[n / 8 % 8], pieces[n / 64]].concat()));
        let column = texts.collect::<StringArray>().slice(3, 500);
        let tokens = ["", "a", "ab", "é", ".", ".*", r"\.", "^", "$", "b*", "b?", "|", r"\b", "(?i)"];
        for n in 0..14 * 14 * 14 {
            let source = [DOT_ALL, tokens[n % 14], tokens[n / 14 % 14], tokens[n / 196]].concat();
            let rule = TextRule::Matches(Pattern::try_from(source).unwrap());
            let test = TextTest { member: None, rule, negated: n % 3 == 0, accepts_null: n % 5 == 0 };
            assert!(test.mask(&column).iter().eq(test.passes_each(column.iter())), "{test}");
        }
    }
}
