//! YAML files of a project: read strictly, and what is wrong with its place.

mod size;

use super::problem::Problem;
use saphyr_parser::{Event, Parser};
use serde::de::DeserializeOwned;
use serde_path_to_error::{Segment, Track};
use serde_yaml_ng::with::singleton_map_recursive;
use serde_yaml_ng::{Mapping, Value};
pub use size::check_size;
use std::collections::HashMap;
use std::collections::hash_map::Entry;

/// Names that are this alike are taken for one another.
const ALIKE: f64 = 0.75;

/// Reads a file as `T`, whose maps refuse unknown keys.
///
/// # Errors
/// What is wrong, at the line and column of the key or value that it is about; for an unknown name with the known ones.
pub(crate) fn read<T: DeserializeOwned>(file: &str, text: &str) -> Result<T, Problem> {
    let value = parse(file, text)?;
    // An empty file, or one of comments alone, is a map without keys.
    let value = if value.is_null() { Value::Mapping(Mapping::new()) } else { value };
    let mut track = Track::new();
    let tracked = serde_path_to_error::Deserializer::new(value, &mut track);
    singleton_map_recursive::deserialize(tracked).map_err(|e| {
        let path: Vec<String> = track.path().iter().map_while(segment).collect();
        fault(file, text, path, &e.to_string())
    })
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
    let at = |(line, column), message: String| Problem { file: file.into(), line, column, message };
    let said = error.to_string();
    if said.contains("duplicate entry")
        && let Some(Twice { key, first, again }) = Places::of(text).twice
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
    let unknown = Unknown::of(message);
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
    Problem { file: file.into(), line, column, message }
}

/// A name that a map or a choice does not have.
struct Unknown {
    /// `key` or `choice`.
    what: &'static str,
    name: String,
    known: Vec<String>,
}

impl Unknown {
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
            true => format!("unknown {what} '{name}': none is known here"),
            false => format!("unknown {what} '{name}'{meant} (there are {})", known.join(", ")),
        }
    }
}

/// The name that was probably meant.
pub(crate) fn nearest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let alike = names.map(|n| (strsim::jaro_winkler(n, name), n));
    alike.filter(|(score, _)| *score >= ALIKE).max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, n)| n)
}

/// Line and column, from 1, of keys and items of a YAML text by their path.
#[derive(Debug, Default)]
pub(crate) struct Places {
    places: HashMap<Vec<String>, (usize, usize)>,
    /// The first key that its map has already.
    twice: Option<Twice>,
}

/// A key that a map has twice, and where.
#[derive(Debug)]
struct Twice {
    key: String,
    first: (usize, usize),
    again: (usize, usize),
}

/// Where in a document the parser is.
enum Frame {
    /// In a sequence, before its item of this number.
    Sequence(usize),
    /// In a mapping, before a key.
    Key,
    /// In a mapping, before the value of this key.
    Value(String),
}

impl Places {
    /// Those of a text; of one that does not parse, those before what is wrong.
    pub fn of(text: &str) -> Self {
        let (mut places, mut frames) = (Self::default(), Vec::new());
        for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
            let at = (span.start.line(), span.start.col() + 1);
            places.step(&mut frames, &event, at);
        }
        places
    }

    fn step(&mut self, frames: &mut Vec<Frame>, event: &Event<'_>, at: (usize, usize)) {
        match event {
            Event::Scalar(text, ..) if matches!(frames.last(), Some(Frame::Key)) => {
                frames.pop();
                frames.push(Frame::Value(text.to_string()));
                match self.places.entry(path(frames)) {
                    Entry::Vacant(free) => _ = free.insert(at),
                    Entry::Occupied(first) if self.twice.is_none() => {
                        self.twice = Some(Twice { key: text.to_string(), first: *first.get(), again: at });
                    }
                    Entry::Occupied(_) => {}
                }
            }
            Event::Scalar(..) | Event::Alias(_) => {
                self.places.entry(path(frames)).or_insert(at);
                next(frames);
            }
            Event::MappingStart(..) => {
                self.places.entry(path(frames)).or_insert(at);
                frames.push(Frame::Key);
            }
            Event::SequenceStart(..) => {
                self.places.entry(path(frames)).or_insert(at);
                frames.push(Frame::Sequence(0));
            }
            Event::MappingEnd | Event::SequenceEnd => {
                frames.pop();
                next(frames);
            }
            _ => {}
        }
    }

    /// The place of the deepest part of a path that is there.
    pub fn nearest(&self, path: &[String]) -> Option<(usize, usize)> {
        (1..=path.len()).rev().find_map(|n| self.places.get(&path[..n])).copied()
    }
}

fn path(frames: &[Frame]) -> Vec<String> {
    let name = |frame: &Frame| match frame {
        Frame::Sequence(n) => Some(n.to_string()),
        Frame::Value(key) => Some(key.clone()),
        Frame::Key => None,
    };
    frames.iter().filter_map(name).collect()
}

/// A value has ended.
fn next(frames: &mut [Frame]) {
    match frames.last_mut() {
        Some(Frame::Sequence(n)) => *n += 1,
        Some(frame @ Frame::Value(_)) => *frame = Frame::Key,
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
