//! The inverted index of a file: sorted, front-coded terms, each with the blocks that contain it.

use super::page::{self, VERSION};
use crate::sorted::{self, common_prefix};
use series_model::binary::{Reader, put_bytes, put_varint, utf8};
use series_model::{Error, Interner, Matcher, Result};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A lookup scans a whole page, so pages are small.
const PAGE_BYTES: usize = 4 << 10;

/// The term of a label pair. Label names contain no NUL, so terms sort by name and then by value.
pub(super) fn term(label: &str, value: &str) -> Vec<u8> {
    [label.as_bytes(), &[0], value.as_bytes()].concat()
}

#[derive(Default)]
struct LabelPostings {
    values: Interner,
    /// (value, block), in block order.
    postings: Vec<(u32, u32)>,
}

impl LabelPostings {
    /// Visits the values in order, each with its blocks. A counting sort groups the postings.
    fn for_each(&self, mut visit: impl FnMut(&str, &[u32])) {
        let values = self.values.strings();
        let mut starts = vec![0; values.len() + 1];
        self.postings.iter().for_each(|(value, _)| starts[*value as usize] += 1);
        (1..starts.len()).for_each(|at| starts[at] += starts[at - 1]);
        let mut blocks = vec![0; self.postings.len()];
        for (value, block) in self.postings.iter().rev() {
            starts[*value as usize] -= 1;
            blocks[starts[*value as usize]] = *block;
        }
        for value in sorted::by_text((0..).zip(values.iter())) {
            visit(values.get(value), &blocks[starts[value as usize]..starts[value as usize + 1]]);
        }
    }
}

/// An encoded page with its first term.
pub(super) struct PostingsPage {
    pub(super) first_term: Vec<u8>,
    pub(super) bytes: Vec<u8>,
}

#[derive(Default)]
pub(super) struct PostingsWriter {
    labels: BTreeMap<String, LabelPostings>,
}

impl PostingsWriter {
    /// Records the distinct values of one label in a block.
    pub(super) fn add(&mut self, block: u32, label: &str, values: &mut dyn Iterator<Item = Cow<'_, str>>) {
        let label = self.labels.entry(label.to_owned()).or_default();
        label.postings.extend(values.map(|value| (label.values.intern(&value), block)));
    }

    pub(super) fn finish(self) -> Vec<PostingsPage> {
        let mut pages: Vec<PostingsPage> = Vec::new();
        let (mut previous, mut list) = (Vec::new(), Vec::new());
        for (label, postings) in self.labels {
            let mut term = term(&label, "");
            postings.for_each(|value, blocks| {
                term.truncate(label.len() + 1);
                term.extend_from_slice(value.as_bytes());
                if pages.last().is_none_or(|page| page.bytes.len() >= PAGE_BYTES) {
                    pages.push(PostingsPage { first_term: term.clone(), bytes: vec![VERSION] });
                    previous.clear();
                }
                let (last, shared) = (pages.len() - 1, common_prefix(&previous, &term));
                let out = &mut pages[last].bytes;
                put_varint(out, shared as u64);
                put_bytes(out, &term[shared..]);
                encode_blocks(blocks, &mut list);
                put_bytes(out, &list);
                previous.clone_from(&term);
            });
        }
        pages
    }
}

/// Replaces `out` with the runs of consecutive blocks.
fn encode_blocks(blocks: &[u32], out: &mut Vec<u8>) {
    out.clear();
    let mut next = 0;
    for run in blocks.chunk_by(|a, b| a + 1 == *b) {
        put_varint(out, u64::from(run[0] - next) << 1 | u64::from(run.len() > 1));
        if run.len() > 1 {
            put_varint(out, run.len() as u64);
        }
        next = run[0] + run.len() as u32;
    }
}

fn mark_blocks(mut list: Reader, marks: &mut [bool]) -> Result<()> {
    let mut next = 0;
    while !list.is_empty() {
        let header = list.at_most(marks.len() * 2)?;
        let start = next + (header >> 1);
        next = start + if header & 1 == 0 { 1 } else { list.at_most(marks.len())? };
        marks.get_mut(start..next).ok_or_else(|| Error::corrupt("a posting is out of range"))?.fill(true);
    }
    Ok(())
}

fn for_each_term(page: &[u8], mut visit: impl FnMut(&[u8], Reader) -> Result<()>) -> Result<()> {
    let (mut reader, mut term) = (page::open(page)?, Vec::new());
    while !reader.is_empty() {
        term.truncate(reader.at_most(term.len())?);
        term.extend_from_slice(reader.bytes()?);
        visit(&term, Reader(reader.bytes()?))?;
    }
    Ok(())
}

/// Marks the blocks of each term in a page that satisfies `matcher`.
pub(super) fn mark_matches(page: &[u8], matcher: &Matcher, marks: &mut [bool]) -> Result<()> {
    let prefix = term(matcher.name(), matcher.prefix());
    for_each_term(page, |term, blocks| {
        if term.starts_with(&prefix) && matcher.matches(utf8(&term[matcher.name().len() + 1..])?) {
            mark_blocks(blocks, marks)?;
        }
        Ok(())
    })
}
