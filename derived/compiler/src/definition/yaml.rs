//! YAML for project and settings files: text in, a typed value or a [`Problem`] with its line and column out.
//!
//! [`read`] deserializes a file, [`write`] serializes a value, and [`Places`] finds the position of a key.

mod node;

pub use super::positions::Places;
pub use node::Node;

use super::positions::DuplicateKey;
use super::problem::Problem;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::Segment;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{DefaultMessageFormatter, DuplicateKeyPolicy, Error, MessageFormatter, NonFiniteFloatPolicy, SerializeError};

/// The lowest Jaro-Winkler similarity at which a name is suggested for a misspelled one.
const MIN_SIMILARITY: f64 = 0.75;
/// Bytes of text that aliases may add to a document. The library limits the nodes that they add to a million.
const MAX_ALIAS_BYTES: usize = 64 << 20;
/// Levels of nested maps and lists.
const MAX_DEPTH: usize = 128;

/// Deserializes `text` as `T`. An empty file is an empty map. `file` names the file in errors.
///
/// # Errors
/// The problem, at the line and column of the offending key or value. For an unknown name, it lists the valid ones.
pub fn read<T: DeserializeOwned>(file: &str, text: &str) -> Result<T, Problem> {
    let value = parse(file, text)?;
    // An empty file, or one of comments alone, is a map without keys.
    let value = if value.is_null() { Value::Object(serde_json::Map::new()) } else { value };
    serde_path_to_error::deserialize(Node(&value))
        .map_err(|e| fault(file, text, e.path().iter().map_while(segment).collect(), &e.inner().to_string()))
}

/// The value as YAML. Long lines are not folded.
///
/// # Errors
/// The value has no form in JSON.
pub fn write(value: &impl Serialize) -> Result<String, SerializeError> {
    let value = serde_json::to_value(value).map_err(<SerializeError as serde::ser::Error>::custom)?;
    serde_saphyr::to_string_with_options(&value, serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX })
}

/// Reads a file without a type. Scalars follow YAML 1.2, so `no`, `0755` and `1_000` are strings.
///
/// # Errors
/// A syntax error or an exceeded limit, with its place.
pub(crate) fn parse(file: &str, text: &str) -> Result<Value, Problem> {
    // Without aliases, the length of the text bounds the document.
    let budget = serde_saphyr::budget! {
        max_depth: MAX_DEPTH,
        max_total_scalar_bytes: text.len() + MAX_ALIAS_BYTES,
        max_events: usize::MAX,
        max_nodes: usize::MAX,
        max_aliases: usize::MAX,
        max_anchors: usize::MAX,
        enforce_alias_anchor_ratio: false,
    };
    let options = serde_saphyr::serde_yaml! {
        budget: budget,
        duplicate_keys: DuplicateKeyPolicy::Error,
        // A JSON value would hold such a number as null.
        non_finite_float_policy: NonFiniteFloatPolicy::Reject,
        with_snippet: false,
    };
    serde_saphyr::from_str_with_options(text, options).map_err(|e| of_syntax(file, text, &e))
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
fn of_syntax(file: &str, text: &str, error: &Error) -> Problem {
    let (line, column) = error.location().map_or((0, 0), |at| (at.line() as usize, at.column() as usize));
    let error = error.original_error();
    if let Error::DuplicateMappingKey { .. } = error
        && let Some(DuplicateKey { key, first, again }) = Places::of(text).duplicate
    {
        return Problem::at(file, again, format!("'{key}' is there twice, first in line {}: remove one", first.0));
    }
    let said = DefaultMessageFormatter.format_message(error);
    let mut indentation = text.lines().nth(line.saturating_sub(1)).unwrap_or_default().chars().take_while(|c| c.is_whitespace());
    if let Some(tab) = indentation.position(|c| c == '\t').filter(|_| said.contains("tab")) {
        return Problem::at(file, (line, tab + 1), "a tab: YAML is indented with spaces");
    }
    let is_too_deep = matches!(error.budget_breach(), Some(BudgetBreach::Depth { .. })) || said.contains("recursion limit");
    let message = match error {
        _ if is_too_deep => format!("maps and lists are nested more than {MAX_DEPTH} levels deep"),
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => {
            format!("aliases expand to more than a million values or {} MiB: use fewer of them", MAX_ALIAS_BYTES >> 20)
        }
        Error::MultipleDocuments { .. } => "the file has several YAML documents: remove the `---` between them".into(),
        Error::NonFiniteFloat { value, .. } => format!("{value} is not a finite number: put it in quotes if it is a text"),
        Error::UnknownAnchor { .. } => format!("{said}: put a text that begins with * in quotes"),
        _ => said.into_owned(),
    };
    Problem::at(file, (line, column), message)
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
    fn aliases_and_nesting_are_limited() {
        let wrong = |text: &str| parse("x.yaml", text).unwrap_err().message;
        let levels: String = (1..12).map(|n| format!("l{n}: &l{n} [{}]\n", vec![format!("*l{}", n - 1); 10].join(", "))).collect();
        let repeated = format!("a: &a {}\nb: [{}]\n", "x".repeat(100_000), ["*a"; 1000].join(", "));
        for text in [format!("l0: &l0 x\n{levels}"), repeated] {
            assert!(wrong(&text).starts_with("aliases expand"), "{}", wrong(&text));
        }
        for text in [format!("a: {}", "[".repeat(100_000)), "- ".repeat(1000)] {
            assert!(wrong(&text).contains("128 levels"), "{}", wrong(&text));
        }
        let columns: String = (1..10_000).map(|n| format!("c{n}: *c\n")).collect();
        let many = parse("x.yaml", &format!("c0: &c {{type: int64, tags: [pii], description: a counter}}\n{columns}")).unwrap();
        assert_eq!(many["c9999"]["type"], "int64");
    }

    #[test]
    fn scalars_follow_yaml_1_2() {
        let read = parse("x.yaml", "[no, on, 0755, 1_000, 2026-01-01, 12:30, True, ~, 0x10, 1e3, '1']").unwrap();
        assert_eq!(read, serde_json::json!(["no", "on", "0755", "1_000", "2026-01-01", "12:30", true, null, 16, 1000.0, "1"]));
    }

    #[test]
    fn texts_that_look_like_other_values_need_quotes() {
        for value in ["731e902", "-1e999", ".inf", ".nan", "*/5 * * * *"] {
            let problem = parse("x.yaml", &format!("a: {value}\n")).unwrap_err().to_string();
            assert!(problem.starts_with("x.yaml:1:") && problem.contains("in quotes"), "{problem}");
            assert_eq!(parse("x.yaml", &format!("a: '{value}'\n")).unwrap()["a"], value);
        }
    }

    #[test]
    fn a_key_without_a_value_is_an_empty_list_or_map() {
        assert!(read::<HashMap<String, Vec<String>>>("x.yaml", "a:\n").unwrap()["a"].is_empty());
        assert!(read::<HashMap<String, HashMap<String, u8>>>("x.yaml", "a:\n").unwrap()["a"].is_empty());
    }

    #[test]
    fn what_is_written_reads_back() {
        for text in ["", "no", "0755", "~", " a\n\tb \n\n", "select 1 -- #: x\r\n", "a: b", "'\u{85}\u{2028}\"", &"word ".repeat(100)] {
            let value = serde_json::json!({ text: [text, { "sql": text }] });
            assert_eq!(parse("x.yaml", &write(&value).unwrap()), Ok(value));
        }
    }

    #[test]
    fn of_broken_text_what_comes_before_is_found() {
        assert_eq!(place("a: 1\nb: [\n", &["b"]), Some((2, 1)));
    }
}
