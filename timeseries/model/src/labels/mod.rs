//! Canonical label sets, such as `{"host":"a","job":"api"}`.
//!
//! The canonical form is a compact JSON object of strings, sorted by label name, without `__name__` and without empty values.
//! Two label sets are equal exactly if their canonical texts are.

mod json;

use crate::error::{Error, Result, excerpt};
use std::borrow::Cow;

/// The label through which matchers see the metric name.
pub const NAME_LABEL: &str = "__name__";
/// The label set without labels.
pub const EMPTY: &str = "{}";
/// The limit on a metric name plus its canonical labels: a row key of 4 KiB, less two terminators and the time.
pub const MAX_SERIES_BYTES: usize = 4096 - 12;

/// The names and values of a canonical label set, still escaped. The iterator ends early on malformed text.
#[inline]
pub fn iter_escaped(labels: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = labels;
    std::iter::from_fn(move || {
        let (name, tail) = json::split_literal(rest.get(2..)?)?;
        let (value, tail) = json::split_literal(tail.get(2..)?)?;
        rest = tail;
        Some((name, value))
    })
}

/// Resolves the escapes in a name or value from [`iter_escaped`].
#[inline]
pub fn unescape(text: &str) -> Cow<'_, str> {
    json::unescape(text).unwrap_or(Cow::Borrowed(text))
}

/// The names and values of a canonical label set.
pub fn iter(labels: &str) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    iter_escaped(labels).map(|(name, value)| (unescape(name), unescape(value)))
}

/// The value of one label in a canonical label set.
pub fn get<'a>(labels: &'a str, name: &str) -> Option<Cow<'a, str>> {
    iter_escaped(labels).find(|pair| unescape(pair.0) == name).map(|pair| unescape(pair.1))
}

/// Writes pairs as a JSON object in the given order, without those whose value is empty. Nothing is validated.
pub fn to_json(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let pairs: Vec<_> = pairs.into_iter().collect();
    let mut out = Vec::new();
    write_object(&as_bytes(&pairs), &mut out, json::escape);
    String::from_utf8_lossy(&out).into_owned()
}

/// Validates pairs in any order and returns their canonical form.
pub fn canonical(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Result<String> {
    let pairs: Vec<_> = pairs.into_iter().collect();
    write_canonical(&mut as_bytes(&pairs), &mut Vec::new()).map(str::to_owned)
}

fn as_bytes(pairs: &[(impl AsRef<str>, impl AsRef<str>)]) -> Vec<(&[u8], &[u8])> {
    pairs.iter().map(|(name, value)| (name.as_ref().as_bytes(), value.as_ref().as_bytes())).collect()
}

/// Returns the canonical form of any JSON object of strings.
pub fn normalize(text: &str) -> Result<String> {
    canonical(json::parse_object(text).ok_or_else(|| {
        Error::Invalid(format!(r#"labels must be a JSON object of strings, such as {{"host":"a"}}; found {}"#, excerpt(text.as_bytes())))
    })?)
}

/// Whether the text is a valid label set in canonical form.
pub fn is_canonical(text: &str) -> bool {
    is_canonical_without_escapes(text) || normalize(text).is_ok_and(|canonical| canonical == text)
}

fn is_canonical_without_escapes(text: &str) -> bool {
    let bytes = text.as_bytes();
    let (mut previous, mut at, mut quotes) = ("", 0, 0);
    for (name, value) in iter_escaped(text) {
        let opening = if at == 0 { b"{\"" } else { b",\"" };
        let is_delimited = bytes[at..].starts_with(opening) && bytes[at + name.len() + 3..].starts_with(b":\"");
        if !is_delimited || name <= previous || name == NAME_LABEL || value.is_empty() {
            return false;
        }
        (previous, at, quotes) = (name, at + name.len() + value.len() + 6, quotes + 4);
    }
    at > 0 && &bytes[at..] == b"}" && bytes.len() < MAX_SERIES_BYTES && count_special(bytes) == quotes
}

/// Validates a metric name.
pub fn check_name(name: &str) -> Result<()> {
    if name.is_empty() {
        return Err(Error::Invalid(format!("the series has no metric name; set the label {NAME_LABEL}")));
    }
    if name.contains('\0') {
        return Err(Error::Invalid(format!("the metric name {} contains a NUL character", excerpt(name.as_bytes()))));
    }
    check_size(name, EMPTY)
}

/// Validates a metric name and a label set that must already be canonical.
pub fn check_series(name: &str, labels: &str) -> Result<()> {
    check_name(name)?;
    check_canonical(labels)?;
    check_size(name, labels)
}

pub(crate) fn check_canonical(labels: &str) -> Result<()> {
    if is_canonical(labels) {
        return Ok(());
    }
    Err(Error::Invalid(format!("labels must be compact, sorted by name and without empty values; write {}", normalize(labels)?)))
}

#[inline]
pub(crate) fn check_size(name: &str, labels: &str) -> Result<()> {
    let bytes = name.len() + labels.len();
    if bytes <= MAX_SERIES_BYTES { Ok(()) } else { Err(too_long(bytes)) }
}

#[cold]
fn too_long(bytes: usize) -> Error {
    Error::Invalid(format!(
        "the metric name and labels take at least {bytes} bytes, and the limit is {MAX_SERIES_BYTES}; shorten or drop labels"
    ))
}

/// Sorts and validates `pairs`, and replaces the contents of `out` with their canonical form.
pub(crate) fn write_canonical<'a>(pairs: &mut [(&[u8], &[u8])], out: &'a mut Vec<u8>) -> Result<&'a str> {
    sort_and_check(pairs)?;
    // One vectorised pass over the result is cheaper than a check of each short string.
    let written = write_object(pairs, out, |text, out| out.extend_from_slice(text));
    if count_special(out) != written * 4 {
        if let Some((name, _)) = pairs.iter().find(|pair| pair.0.contains(&0)) {
            return Err(Error::Invalid(format!("the label name {} contains a NUL character", excerpt(name))));
        }
        write_object(pairs, out, json::escape);
    }
    if out.len() >= MAX_SERIES_BYTES {
        return Err(too_long(out.len() + 1));
    }
    std::str::from_utf8(out).map_err(|_| Error::Invalid(format!("the labels {} are not valid UTF-8", excerpt(out))))
}

fn sort_and_check(pairs: &mut [(&[u8], &[u8])]) -> Result<()> {
    if !pairs.is_sorted_by(|a, b| a.0.first() < b.0.first() || a.0 < b.0) {
        pairs.sort_unstable_by_key(|pair| pair.0);
        if let Some(repeated) = pairs.windows(2).find(|two| two[0].0 == two[1].0) {
            return Err(Error::Invalid(format!("duplicate label {}; a label may appear only once in a series", excerpt(repeated[0].0))));
        }
    }
    let mut bytes = 0;
    for (name, value) in pairs {
        if name.is_empty() {
            return Err(Error::Invalid(format!("the label with the value {} has an empty name", excerpt(value))));
        }
        if *name == NAME_LABEL.as_bytes() {
            return Err(Error::Invalid(format!("duplicate label {NAME_LABEL}; it is reserved for the metric name")));
        }
        bytes += if value.is_empty() { 0 } else { name.len() + value.len() };
    }
    if bytes <= MAX_SERIES_BYTES { Ok(()) } else { Err(too_long(bytes)) }
}

/// Counts quotes, backslashes and control characters.
fn count_special(bytes: &[u8]) -> usize {
    // A loop of variable length over byte counters is the form that the compiler vectorises.
    let count = |chunk: &[u8]| chunk.iter().fold(0u8, |count, byte| count + u8::from(json::needs_escape(*byte)));
    bytes.chunks(224).map(|chunk| usize::from(count(chunk))).sum()
}

/// Returns the number of pairs written.
#[inline]
fn write_object(pairs: &[(&[u8], &[u8])], out: &mut Vec<u8>, write: impl Fn(&[u8], &mut Vec<u8>)) -> usize {
    out.clear();
    out.extend_from_slice(b"{\"");
    let mut written = 0;
    for (name, value) in pairs.iter().filter(|pair| !pair.1.is_empty()) {
        write(name, out);
        out.extend_from_slice(b"\":\"");
        write(value, out);
        out.extend_from_slice(b"\",\"");
        written += 1;
    }
    out.truncate((out.len() - 2).max(1));
    out.push(b'}');
    written
}
