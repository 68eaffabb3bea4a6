//! The labels of a series. They stay in their stored JSON form, which is parsed only where an operator needs single labels.

use series_model::NAME_LABEL;
use series_model::labels::{self, EMPTY};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

const TYPE_LABELS: [&str; 2] = ["__type__", "__unit__"];

/// A metric name and a label set. They sort as in Prometheus: pair by pair, with the name as the label `__name__`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Labels {
    /// The metric name, or empty.
    pub name: String,
    /// The other labels, in canonical form.
    pub json: String,
}

impl Default for Labels {
    fn default() -> Self {
        Self { name: String::new(), json: EMPTY.to_owned() }
    }
}

impl Labels {
    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.name.len() + self.json.len()
    }

    /// A missing label is empty.
    pub(crate) fn get(&self, name: &str) -> Cow<'_, str> {
        if name == NAME_LABEL { Cow::Borrowed(&self.name) } else { labels::get(&self.json, name).unwrap_or_default() }
    }

    /// An empty value removes the label.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        if name == NAME_LABEL {
            return value.clone_into(&mut self.name);
        }
        let mut pairs: Vec<_> = labels::iter(&self.json).filter(|pair| pair.0 != name).collect();
        pairs.insert(pairs.partition_point(|pair| *pair.0 < *name), (name.into(), value.into()));
        self.json = labels::to_json(pairs);
    }

    /// Removes the metric name, and the labels that describe the metric.
    pub(crate) fn drop_name(&mut self) {
        self.name = String::new();
        if self.has_type_label(|_| true) {
            TYPE_LABELS.iter().for_each(|name| self.set(name, ""));
        }
    }

    /// Whether it has a label that describes the metric, among those that `filter` accepts.
    pub(crate) fn has_type_label(&self, filter: impl Fn(&str) -> bool) -> bool {
        self.json.contains("__\":") && TYPE_LABELS.into_iter().any(|name| filter(name) && !self.get(name).is_empty())
    }

    fn pairs(&self) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
        let mut name = (!self.name.is_empty()).then(|| (NAME_LABEL.into(), self.name.as_str().into()));
        let mut others = labels::iter(&self.json).peekable();
        std::iter::from_fn(move || others.next_if(|pair| name.is_none() || *pair.0 < *NAME_LABEL).or_else(|| name.take()))
    }
}

impl Ord for Labels {
    fn cmp(&self, other: &Self) -> Ordering {
        let (a, b) = (self.json.as_bytes(), other.json.as_bytes());
        // Series of one metric mostly differ first in a digit or a lower-case letter, which decides without parsing.
        let is_plain = |byte: u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
        if self.name == other.name
            && let Some(at) = a.iter().zip(b).position(|(a, b)| a != b || *a == b'\\')
            && is_plain(a[at])
            && is_plain(b[at])
        {
            return a[at].cmp(&b[at]);
        }
        self.pairs().cmp(other.pairs())
    }
}

impl PartialOrd for Labels {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs: Vec<_> = labels::iter(&self.json).map(|(name, value)| format!("{name}={value:?}")).collect();
        write!(f, "{}{{{}}}", self.name, pairs.join(", "))
    }
}

/// The label list of `by` and `on`, or of `without` and `ignoring`.
#[derive(Debug)]
pub(crate) struct Grouping {
    /// Sorted.
    names: Vec<String>,
    is_inclusive: bool,
}

impl Grouping {
    pub fn new(mut names: Vec<String>, is_inclusive: bool) -> Self {
        names.sort_unstable();
        Self { names, is_inclusive }
    }

    fn lists(&self, name: &str) -> bool {
        self.names.binary_search_by(|listed| listed.as_str().cmp(name)).is_ok()
    }

    /// Whether `without` removes the label.
    pub fn excludes(&self, name: &str) -> bool {
        !self.is_inclusive && (name == NAME_LABEL || self.lists(name))
    }

    /// Whether the list itself leaves the label in place.
    pub fn selects(&self, name: &str) -> bool {
        self.lists(name) == self.is_inclusive
    }

    /// Overwrites `key` with the labels that identify the group of a series.
    pub fn project(&self, series: &Labels, key: &mut Labels) {
        key.name.clear();
        if self.is_inclusive && self.selects(NAME_LABEL) {
            key.name.push_str(&series.name);
        }
        key.json.clear();
        if self.names.is_empty() {
            return key.json.push_str(if self.is_inclusive { EMPTY } else { &series.json });
        }
        let selected = labels::iter_escaped(&series.json).filter(|(name, _)| self.lists(&labels::unescape(name)) == self.is_inclusive);
        for (name, value) in selected.take(if self.is_inclusive { self.names.len() } else { usize::MAX }) {
            key.json.extend([if key.json.is_empty() { "{\"" } else { ",\"" }, name, "\":\"", value, "\""]);
        }
        key.json.push_str(if key.json.is_empty() { EMPTY } else { "}" });
    }
}
