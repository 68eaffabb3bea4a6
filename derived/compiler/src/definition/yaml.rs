//! Strict YAML reader for project and settings files: text in, a typed value or a [`Problem`] with its line and column out.
//!
//! [`read`] deserializes a file, [`check_size`] bounds its expansion, and [`Places`] finds the position of a key.

mod size;

pub use super::positions::Places;
pub use size::check_size;

use super::positions::DuplicateKey;
use super::problem::Problem;
use serde::de::DeserializeOwned;
use serde_path_to_error::{Segment, Track};
use serde_yaml_ng::with::singleton_map_recursive;
use serde_yaml_ng::{Mapping, Value};

/// The lowest Jaro-Winkler similarity at which a name is suggested for a misspelled one.
const MIN_SIMILARITY: f64 = 0.75;

/// Deserializes `text` as `T`. An empty file is an empty map. `file` names the file in errors.
///
/// # Errors
/// The problem, at the line and column of the offending key or value. For an unknown name, it lists the valid ones.
pub fn read<T: DeserializeOwned>(file: &str, text: &str) -> Result<T, Problem> {
    let value = parse(file, text)?;
    // An empty file, or one of comments alone, is a map without keys.
    let value = if value.is_null() { Value::Mapping(Mapping::new()) } else { value };
    let mut track = Track::new();
    let tracked = serde_path_to_error::Deserializer::new(value, &mut track);
    singleton_map_recursive::deserialize(tracked).map_err(|e| {
        let path: Vec<String> = track.path().iter().map_while(segment).collect();
        let message = e.to_string();
        let message = with_choices::<T>(text, &path, &message).unwrap_or(message);
        fault(file, text, path, &message)
    })
}

/// Replaces the Rust type in "invalid type: boolean `true`, expected enum Mode" by its choices.
///
/// Serde lists them only for an unknown name, so the file is read again with an empty name at `path`.
fn with_choices<T: DeserializeOwned>(text: &str, path: &[String], message: &str) -> Option<String> {
    let (found, _) = message.rsplit_once(", expected enum ")?;
    let mut document: Value = serde_yaml_ng::from_str(text).ok()?;
    *path.iter().try_fold(&mut document, |value, step| child(value, step))? = Value::String(String::new());
    let outcome: Result<T, serde_yaml_ng::Error> = singleton_map_recursive::deserialize(document);
    let unknown = UnknownName::of(&outcome.err()?.to_string()).filter(|unknown| unknown.name.is_empty())?;
    Some(format!("{found}, expected one of {}", unknown.known.join(", ")))
}

fn child<'a>(value: &'a mut Value, step: &str) -> Option<&'a mut Value> {
    if value.is_sequence() { value.get_mut(step.parse::<usize>().ok()?) } else { value.get_mut(step) }
}

/// Reads a file as it is.
///
/// # Errors
/// A syntax error with its place, or a limit of [`check_size`].
pub(crate) fn parse(file: &str, text: &str) -> Result<Value, Problem> {
    check_size(text).map_err(|message| Problem::in_file(file, message))?;
    serde_yaml_ng::from_str(text).map_err(|e| of_syntax(file, text, &e))
}

fn segment(segment: &Segment) -> Option<String> {
    match segment {
        Segment::Seq { index } => Some(index.to_string()),
        Segment::Map { key } => Some(key.clone()),
        Segment::Enum { variant } => Some(variant.clone()),
        Segment::Unknown => None,
    }
}

/// A YAML error with its place.
pub(crate) fn of_syntax(file: &str, text: &str, error: &serde_yaml_ng::Error) -> Problem {
    let (line, column) = error.location().map_or((0, 0), |l| (l.line(), l.column()));
    let at = |place: (usize, usize), message: String| Problem::at(file, place, message);
    let said = error.to_string();
    if said.contains("duplicate entry")
        && let Some(DuplicateKey { key, first, again }) = Places::of(text).duplicate
    {
        return at(again, format!("'{key}' is there twice, first in line {}: remove one", first.0));
    }
    if said.contains("tab character") || said.contains("cannot start any token") {
        let mut indentation = text.lines().nth(line.saturating_sub(1)).unwrap_or_default().chars().take_while(|c| c.is_whitespace());
        if let Some(tab) = indentation.position(|c| c == '\t') {
            return at((line, tab + 1), "a tab: YAML is indented with spaces".into());
        }
    }
    // The place is said once, in front.
    let message = said.split_once(" at line ").map_or(said.as_str(), |(message, _)| message);
    at((line, column), message.to_owned())
}

fn fault(file: &str, text: &str, mut path: Vec<String>, message: &str) -> Problem {
    let unknown = UnknownName::of(message);
    if let Some(unknown) = &unknown
        && path.last() != Some(&unknown.name)
    {
        path.push(unknown.name.clone());
    }
    let (line, column) = Places::of(text).nearest(&path).unwrap_or((0, 0));
    let message = match unknown {
        Some(unknown) => unknown.sentence(),
        None if path.is_empty() => message.to_owned(),
        None => format!("{}: {message}", path.join(".")),
    };
    Problem::at(file, (line, column), message)
}

/// An unknown map key or enum variant, with the valid names.
struct UnknownName {
    /// `key` or `choice`.
    what: &'static str,
    name: String,
    known: Vec<String>,
}

impl UnknownName {
    /// From serde's sentence: "unknown field `a`, expected one of `b`, `c`".
    fn of(message: &str) -> Option<Self> {
        let what = [("unknown field `", "key"), ("unknown variant `", "choice")];
        let (what, rest) = what.into_iter().find_map(|(start, what)| Some((what, message.split_once(start)?.1)))?;
        let (name, rest) = rest.split_once('`')?;
        let known = rest.split('`').skip(1).step_by(2).map(str::to_owned).collect();
        Some(Self { what, name: name.to_owned(), known })
    }

    fn sentence(&self) -> String {
        let Self { what, name, known } = self;
        let meant = nearest(name, known.iter().map(String::as_str)).map_or_else(String::new, |n| format!(": did you mean '{n}'?"));
        match known.is_empty() {
            true => format!("unknown {what} '{name}': none is allowed here"),
            false => format!("unknown {what} '{name}'{meant} (there are {})", known.join(", ")),
        }
    }
}

/// The name that was probably meant.
pub(crate) fn nearest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    common::suggest::most_similar(name, names, MIN_SIMILARITY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    fn place(text: &str, path: &[&str]) -> Option<(usize, usize)> {
        Places::of(text).nearest(&path.iter().map(|p| (*p).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn keys_and_items_are_found_where_they_stand() {
        let text = "# name: no\nname: a\ncolumns:\n  b: {name: x, tests: [one, {two: 3}]}\n\"sql\": |\n  name: y\n";
        assert_eq!(place(text, &["name"]), Some((2, 1)));
        assert_eq!(place(text, &["columns", "b", "name"]), Some((4, 7)));
        assert_eq!(place(text, &["columns", "b", "tests", "1", "two"]), Some((4, 30)));
        assert_eq!(place(text, &["columns", "b", "unknown"]), Some((4, 3)), "the nearest that is there");
        assert_eq!(place(text, &["sql"]), Some((5, 1)));
        assert_eq!(place(text, &["none"]), None);
    }

    #[test]
    fn tabs_and_keys_that_come_twice_are_told_where_they_stand() {
        let wrong = |text: &str| read::<Value>("x.yaml", text).unwrap_err().to_string();
        assert_eq!(wrong("a: 1\nb: 2\n\na: 3\n"), "x.yaml:4:1: 'a' is there twice, first in line 1: remove one");
        assert_eq!(wrong("a:\n  b: {c: 1}\n  b: 2\n"), "x.yaml:3:3: 'b' is there twice, first in line 2: remove one");
        assert_eq!(wrong("a:\n\tb: 1\n"), "x.yaml:2:1: a tab: YAML is indented with spaces");
        let unclosed = wrong("a: [1\n");
        assert!(unclosed.starts_with("x.yaml:") && !unclosed.contains(" at line "), "{unclosed}");
    }

    #[test]
    fn a_file_of_comments_is_a_map_without_keys() {
        assert!(read::<HashMap<String, Value>>("x.yaml", "# variables: {}\n").unwrap().is_empty());
    }

    #[test]
    fn of_broken_text_what_comes_before_is_found() {
        assert_eq!(place("a: 1\nb: [\n", &["b"]), Some((2, 1)));
    }
}
