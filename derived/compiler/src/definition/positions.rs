//! YAML source positions: maps the path of a key or list item to its line and column, and detects duplicate keys.

use serde_saphyr::granit_parser::{Event, Parser};
use std::collections::HashMap;
use std::collections::hash_map::Entry;

/// The line and column, counted from 1, of each key and list item of a YAML text. A path consists of keys and item indexes.
#[derive(Debug, Default)]
pub struct Places {
    places: HashMap<Vec<String>, (usize, usize)>,
    /// The first key that occurs twice in one map.
    pub(super) duplicate: Option<DuplicateKey>,
}

/// A key that occurs twice in one map, with both positions.
#[derive(Debug)]
pub(super) struct DuplicateKey {
    pub key: String,
    pub first: (usize, usize),
    pub again: (usize, usize),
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
    /// Indexes a text. If it has a syntax error, only the part before the error is indexed.
    #[must_use]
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
            Event::Scalar { value: text, .. } if matches!(frames.last(), Some(Frame::Key)) => {
                frames.pop();
                frames.push(Frame::Value(text.to_string()));
                match self.places.entry(path(frames)) {
                    Entry::Vacant(free) => _ = free.insert(at),
                    Entry::Occupied(first) if self.duplicate.is_none() => {
                        self.duplicate = Some(DuplicateKey { key: text.to_string(), first: *first.get(), again: at });
                    }
                    Entry::Occupied(_) => {}
                }
            }
            Event::Scalar { .. } | Event::Alias { .. } => {
                self.places.entry(path(frames)).or_insert(at);
                next(frames);
            }
            Event::MappingStart { .. } => {
                self.places.entry(path(frames)).or_insert(at);
                frames.push(Frame::Key);
            }
            Event::SequenceStart { .. } => {
                self.places.entry(path(frames)).or_insert(at);
                frames.push(Frame::Sequence(0));
            }
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => {
                frames.pop();
                next(frames);
            }
            _ => {}
        }
    }

    /// The position of the longest prefix of `path` that exists.
    #[must_use]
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
