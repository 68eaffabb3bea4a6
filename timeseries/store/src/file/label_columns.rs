//! The names and labels of a block: one dictionary-encoded column for each label name.
//!
//! The first column holds the metric names. The others hold JSON-escaped text in canonical order, so that a label set is rebuilt
//! by concatenation. A series without a label has the cell -1.

use crate::codec::array::{BytesArray, BytesArrayWriter, IntArray, parse_span};
use crate::sorted::common_prefix;
use series_model::binary::{Reader, put_bytes, put_varint, utf8};
use series_model::{Error, Interner, Matcher, NAME_LABEL, Result, labels};
use std::borrow::Cow;
use std::ops::Range;

const ABSENT: i64 = -1;

#[derive(Default)]
struct ColumnWriter {
    name: String,
    values: Interner,
    cells: Vec<i64>,
}

impl ColumnWriter {
    fn set(&mut self, entry: usize, value: &str) {
        if self.cells.len() < entry {
            self.cells.resize(entry, ABSENT);
        }
        let repeated = self.cells.last().copied().filter(|cell| *cell != ABSENT && self.values.strings().get(*cell as u32) == value);
        self.cells.push(repeated.unwrap_or_else(|| self.values.intern(value).into()));
    }

    /// Appends the column and empties the writer.
    fn finish(&mut self, entries: usize, middles: &mut BytesArrayWriter, out: &mut Vec<u8>) {
        let values = || self.values.strings().iter().map(str::as_bytes);
        let prefix = values().reduce(|prefix, value| &prefix[..common_prefix(prefix, value)]).unwrap_or_default();
        let suffix = values().map(|value| &value[prefix.len()..]).reduce(common_suffix).unwrap_or_default();
        values().for_each(|value| middles.push(|out| out.extend_from_slice(&value[prefix.len()..value.len() - suffix.len()])));
        for text in [self.name.as_bytes(), prefix, suffix] {
            put_bytes(out, text);
        }
        put_varint(out, middles.len() as u64);
        middles.finish(out);
        self.cells.resize(entries, ABSENT);
        IntArray::encode(&mut self.cells, out);
        self.cells.clear();
        self.values.clear();
    }
}

fn common_suffix<'a>(a: &'a [u8], b: &'a [u8]) -> &'a [u8] {
    &a[a.len() - a.iter().rev().zip(b.iter().rev()).take_while(|(a, b)| a == b).count()..]
}

#[derive(Default)]
pub(super) struct LabelColumnsWriter {
    names: ColumnWriter,
    /// Sorted by unescaped name. The columns of the previous block stay, empty, to reuse their memory.
    labels: Vec<ColumnWriter>,
}

impl LabelColumnsWriter {
    pub(super) fn add(&mut self, name: &str, labels: &str) -> Result<()> {
        let entry = self.names.cells.len();
        self.names.set(entry, name);
        let mut next = 0;
        for (label, value) in labels::iter_escaped(labels) {
            let column = if self.labels.get(next).is_some_and(|column| column.name == label) { next } else { self.find_or_insert(label) };
            if column < next {
                return Err(Error::Invalid("the labels of a series are not sorted by name".into()));
            }
            self.labels[column].set(entry, value);
            next = column + 1;
        }
        Ok(())
    }

    fn find_or_insert(&mut self, escaped: &str) -> usize {
        let label = labels::unescape(escaped);
        self.labels.binary_search_by(|column| labels::unescape(&column.name).cmp(&label)).unwrap_or_else(|at| {
            self.labels.insert(at, ColumnWriter { name: escaped.to_owned(), ..ColumnWriter::default() });
            at
        })
    }

    fn used_labels(&self) -> impl Iterator<Item = &ColumnWriter> {
        self.labels.iter().filter(|column| !column.cells.is_empty())
    }

    /// An estimate of the encoded size.
    pub(super) fn bytes(&self) -> usize {
        let size = |column: &ColumnWriter| column.name.len() + column.values.strings().memory_bytes() / 2 + self.names.cells.len() / 2;
        size(&self.names) + self.used_labels().map(size).sum::<usize>()
    }

    /// Visits each label name with its distinct values.
    pub(super) fn for_each_label(&self, mut visit: impl FnMut(&str, &mut dyn Iterator<Item = Cow<'_, str>>)) {
        visit(NAME_LABEL, &mut self.names.values.strings().iter().map(Cow::Borrowed));
        for column in self.used_labels() {
            visit(&labels::unescape(&column.name), &mut column.values.strings().iter().map(labels::unescape));
        }
    }

    /// Appends the columns and empties the writer.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) {
        let (entries, mut middles) = (self.names.cells.len(), BytesArrayWriter::default());
        self.labels.retain(|column| !column.cells.is_empty());
        self.names.finish(entries, &mut middles, out);
        put_varint(out, self.labels.len() as u64);
        self.labels.iter_mut().for_each(|column| column.finish(entries, &mut middles, out));
    }
}

#[derive(Clone, Debug)]
struct Column {
    name: Range<usize>,
    prefix: Range<usize>,
    suffix: Range<usize>,
    middles: BytesArray,
    cells: IntArray,
}

impl Column {
    fn parse(page: &[u8], reader: &mut Reader, entries: usize) -> Result<Self> {
        let (name, prefix, suffix) = (parse_span(page, reader)?, parse_span(page, reader)?, parse_span(page, reader)?);
        let values = reader.at_most(entries)?;
        Ok(Self { name, prefix, suffix, middles: BytesArray::parse(page, reader, values)?, cells: IntArray::parse(page, reader, entries)? })
    }

    #[inline]
    fn write_value(&self, page: &[u8], index: u32, out: &mut Vec<u8>) -> Result<()> {
        for part in [&page[self.prefix.clone()], self.middles.get(page, index)?, &page[self.suffix.clone()]] {
            if !part.is_empty() {
                out.extend_from_slice(part);
            }
        }
        Ok(())
    }

    /// Whether the matcher accepts an absent label, and then each value of the dictionary.
    fn evaluate(&self, page: &[u8], matcher: &Matcher) -> Result<Vec<bool>> {
        let mut accepted = vec![false; self.middles.len() as usize + 1];
        accepted[0] = matcher.matches_empty();
        let values = accepted[1..].iter_mut().zip(0..);
        if let Some([literal]) = matcher.literals()
            && !literal.contains(|c| matches!(c, '"' | '\\' | ..' '))
        {
            let rest = literal.as_bytes().strip_prefix(&page[self.prefix.clone()]);
            let middle = rest.and_then(|rest| rest.strip_suffix(&page[self.suffix.clone()]));
            for (accepted, index) in values {
                *accepted = Some(self.middles.get(page, index)?) == middle;
                if *accepted {
                    break;
                }
            }
            return Ok(accepted);
        }
        let mut value = Vec::new();
        for (accepted, index) in values {
            value.clear();
            self.write_value(page, index, &mut value)?;
            let value = utf8(&value)?;
            *accepted = if matcher.name() == NAME_LABEL { matcher.matches(value) } else { matcher.matches(&labels::unescape(value)) };
        }
        Ok(accepted)
    }
}

#[derive(Clone, Debug)]
pub(super) struct LabelColumns {
    names: Column,
    labels: Vec<Column>,
}

impl LabelColumns {
    pub(super) fn parse(page: &[u8], reader: &mut Reader, entries: usize) -> Result<Self> {
        let names = Column::parse(page, reader, entries)?;
        let labels = (0..reader.count()?).map(|_| Column::parse(page, reader, entries)).collect::<Result<_>>()?;
        Ok(Self { names, labels })
    }

    /// Keeps the entries that satisfy a matcher.
    pub(super) fn filter(&self, page: &[u8], matcher: &Matcher, entries: &mut Vec<u32>) -> Result<()> {
        let is_named = |column: &&Column| utf8(&page[column.name.clone()]).is_ok_and(|name| labels::unescape(name) == matcher.name());
        match if matcher.name() == NAME_LABEL { Some(&self.names) } else { self.labels.iter().find(is_named) } {
            Some(column) => {
                let accepted = column.evaluate(page, matcher)?;
                // An entry with an invalid cell stays, and reading its labels reports the damage.
                entries.retain(|entry| accepted.get(column.cells.get(page, *entry).wrapping_sub(ABSENT) as usize) != Some(&false));
            }
            None if matcher.matches_empty() => {}
            None => entries.clear(),
        }
        Ok(())
    }

    pub(super) fn write_name(&self, page: &[u8], entry: u32, out: &mut Vec<u8>) -> Result<()> {
        self.names.write_value(page, self.names.cells.get(page, entry) as u32, out)
    }

    pub(super) fn write_labels(&self, page: &[u8], entry: u32, out: &mut Vec<u8>) -> Result<()> {
        out.push(b'{');
        for column in &self.labels {
            let cell = column.cells.get(page, entry);
            if cell != ABSENT {
                out.push(b'"');
                out.extend_from_slice(&page[column.name.clone()]);
                out.extend_from_slice(b"\":\"");
                column.write_value(page, cell as u32, out)?;
                out.extend_from_slice(b"\",");
            }
        }
        out.pop_if(|last| *last == b',');
        out.push(b'}');
        Ok(())
    }
}
