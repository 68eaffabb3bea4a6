//! One key part of all rows of a block. Rows that follow each other with the same bytes may share an *entry*.
//!
//! ```text
//! entries varint · if they are fewer than rows: the row behind each, integers
//! what all entries begin with: length varint · bytes
//! what follows that, by a tag u8: 0 words · 1 length varint, the bytes of all · 2 lengths, integers, the bytes of all
//! ```

use super::integers::{decode_ints, encode_ints};
use super::keys::common_prefix;
use super::strings::{decode_plain, encode_plain};
use super::take_distinct;
use super::words::Words;
use crate::codec::{Damaged, Input, Result, put_bytes, put_u64};
use bytes::Bytes;
use std::ops::Range;

const WORDS: u8 = 0;
const EVEN: u8 = 1;
const UNEVEN: u8 = 2;

const WORD: usize = size_of::<u64>();

/// One key part of all rows of a block.
#[derive(Clone, Debug)]
pub(crate) struct KeyColumn {
    /// The row behind each entry; `None`: each row has its own.
    ends: Option<Vec<u32>>,
    lead: Bytes,
    rest: Rest,
}

/// What entries have behind their lead.
#[derive(Clone, Debug)]
enum Rest {
    /// 8 bytes, as a big-endian number.
    Words(Words),
    Even {
        length: usize,
        data: Bytes,
    },
    Uneven {
        offsets: Vec<i32>,
        data: Bytes,
    },
}

impl KeyColumn {
    /// Appends the part of at least one row.
    pub(super) fn encode(values: &[&[u8]], out: &mut Vec<u8>) {
        let (first, is_even) = (values[0], values.iter().all(|value| value.len() == values[0].len()));
        let most = if is_even && first.len() >= WORD { first.len() - WORD } else { first.len() };
        let lead = values.iter().fold(most, |lead, value| if lead == 0 { 0 } else { common_prefix(&first[..lead], value) });
        if is_even && first.len() == lead + WORD {
            let words = values.iter().map(|value| value.last_chunk().map_or(0, |word| u64::from_be_bytes(*word)));
            let entries = encode_entries(words.collect(), (&first[..lead], WORDS), out);
            return Words::encode(entries, out);
        }
        let tag = if is_even { EVEN } else { UNEVEN };
        let entries = encode_entries(values.iter().map(|value| &value[lead..]).collect(), (&first[..lead], tag), out);
        if !is_even {
            return encode_plain(&entries, out);
        }
        put_u64(out, (first.len() - lead) as u64);
        entries.iter().for_each(|entry| out.extend_from_slice(entry));
    }

    pub(super) fn decode(input: &mut Input<'_>, rows: usize) -> Result<Self> {
        let entries = take_distinct(input, rows)?;
        let ends = (entries < rows).then(|| decode_ends(input, entries, rows)).transpose()?;
        let lead = input.slice()?;
        let rest = match input.u8()? {
            WORDS => Rest::Words(Words::decode(input, entries)?),
            EVEN => {
                let length = input.u32()? as usize;
                Rest::Even { length, data: input.take_bytes(length.saturating_mul(entries))? }
            }
            UNEVEN => decode_plain(input, entries).map(|(offsets, data)| Rest::Uneven { offsets, data })?,
            _ => return Err(Damaged("an encoding of a key part that this build does not know")),
        };
        Ok(Self { ends, lead, rest })
    }

    /// The entry of a row.
    pub(crate) fn entry_of(&self, row: usize) -> usize {
        self.ends.as_ref().map_or(row, |ends| ends.partition_point(|end| *end as usize <= row))
    }

    /// The entries of some rows.
    pub(crate) fn entries_of(&self, rows: &Range<usize>) -> Range<usize> {
        if rows.is_empty() { 0..0 } else { self.entry_of(rows.start)..self.entry_of(rows.end - 1) + 1 }
    }

    /// The number of entries, in a block of so many rows.
    pub(in crate::sstable) fn entries(&self, rows: usize) -> usize {
        self.ends.as_ref().map_or(rows, Vec::len)
    }

    /// The number of rows before an entry, which may be the one after the last.
    pub(in crate::sstable) fn rows_before(&self, entry: usize) -> usize {
        self.ends.as_ref().zip(entry.checked_sub(1)).map_or(entry, |(ends, before)| ends[before] as usize)
    }

    /// From a value for each of [their entries](Self::entries_of) to one for each of these rows.
    pub(crate) fn spread<T: Copy>(&self, rows: &Range<usize>, of_entries: Vec<T>) -> Vec<T> {
        let Some(ends) = &self.ends else { return of_entries };
        let mut out = Vec::with_capacity(rows.len());
        for (value, end) in of_entries.into_iter().zip(&ends[self.entries_of(rows)]) {
            out.resize(rows.end.min(*end as usize) - rows.start, value);
        }
        out
    }

    /// Appends the bytes of an entry.
    pub(crate) fn put(&self, entry: usize, out: &mut Vec<u8>) {
        if !self.lead.is_empty() {
            out.extend_from_slice(&self.lead);
        }
        match &self.rest {
            Rest::Words(words) => out.extend_from_slice(&words.get(entry).to_be_bytes()),
            Rest::Even { length, data } => out.extend_from_slice(&data[entry * length..][..*length]),
            Rest::Uneven { offsets, data } => out.extend_from_slice(&data[offsets[entry] as usize..offsets[entry + 1] as usize]),
        }
    }

    /// The last 8 bytes of these rows as big-endian numbers; `None` unless it keeps them so.
    pub(crate) fn words_in(&self, rows: &Range<usize>) -> Option<Vec<u64>> {
        self.words().map(|words| self.spread(rows, words.range(self.entries_of(rows))))
    }

    /// The same of single rows.
    pub(crate) fn words_at(&self, rows: &[u32]) -> Option<Vec<u64>> {
        self.words().map(|words| rows.iter().map(|row| words.get(self.entry_of(*row as usize))).collect())
    }

    /// Inclusive bounds of those numbers in all rows.
    pub(crate) fn word_limits(&self) -> Option<(u64, u64)> {
        self.words().map(Words::limits)
    }

    pub(super) fn words(&self) -> Option<&Words> {
        if let Rest::Words(words) = &self.rest { Some(words) } else { None }
    }

    /// Whether a row is the last of its entry.
    pub(super) fn ends_with(&self, entry: usize, row: usize) -> bool {
        self.ends.as_ref().is_none_or(|ends| ends[entry] as usize == row + 1)
    }

    /// Bytes that it takes in the full keys of all its rows.
    pub(super) fn full_bytes(&self, rows: usize) -> usize {
        let rest = match (&self.rest, &self.ends) {
            (Rest::Words(_), _) => WORD * rows,
            (Rest::Even { length, .. }, _) => length * rows,
            (Rest::Uneven { data, .. }, None) => data.len(),
            (Rest::Uneven { offsets, .. }, Some(ends)) => {
                let runs = ends.iter().zip([0].iter().chain(ends)).map(|(end, start)| (end - start) as usize);
                runs.zip(offsets.array_windows()).map(|(run, [from, to])| run * (to - from) as usize).sum()
            }
        };
        self.lead.len() * rows + rest
    }

    /// Bytes in memory beside its page.
    pub(super) fn weight(&self) -> usize {
        let offsets = if let Rest::Uneven { offsets, .. } = &self.rest { offsets.len() } else { 0 };
        size_of::<Self>() + 4 * (offsets + self.ends.as_ref().map_or(0, Vec::len))
    }
}

/// Appends all up to the tag, and gives the entries.
fn encode_entries<T: PartialEq>(mut values: Vec<T>, (lead, tag): (&[u8], u8), out: &mut Vec<u8>) -> Vec<T> {
    let rows = values.len();
    let repeated = values.array_windows().filter(|[a, b]| a == b).count();
    if repeated * 4 < rows {
        put_u64(out, rows as u64);
    } else {
        let ends: Vec<_> = (1..=rows).filter(|end| values.get(*end) != values.get(end - 1)).map(|end| end as i64).collect();
        put_u64(out, ends.len() as u64);
        encode_ints(&ends, out);
        values.dedup();
    }
    put_bytes(out, lead);
    out.push(tag);
    values
}

fn decode_ends(input: &mut Input<'_>, entries: usize, rows: usize) -> Result<Vec<u32>> {
    let ends = decode_ints(input, entries)?;
    let fit = ends.last() == Some(&(rows as i64)) && ends[0] > 0 && ends.is_sorted_by(|a, b| a < b);
    if fit { Ok(ends.iter().map(|end| *end as u32).collect()) } else { Err(Damaged("the runs of a key part do not fit its rows")) }
}
