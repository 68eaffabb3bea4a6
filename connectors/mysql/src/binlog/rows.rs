//! Row events: before and after images go in, and changes come out.

use super::field::Encoding;
use super::json::Json;
use super::table_map::{LoggedColumn, LoggedTable};
use super::wire::{self, Bitmap, Reader, undecodable};
use crate::values::Scalar;
use connector_api::{Change, Datum, Result, Row};
use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Update,
    /// An update whose JSON columns may be diffs.
    PartialUpdate,
    Delete,
}

pub(super) struct RowsEvent {
    pub operation: Operation,
    pub is_compressed: bool,
    /// The column count, a bitmap of the columns in each image, and the images.
    pub body: Vec<u8>,
}

/// The stored bytes of each column. Null and omitted columns have none.
type Image<'a> = Vec<Option<&'a [u8]>>;

impl RowsEvent {
    pub fn decode(&self, table: &LoggedTable) -> Result<Vec<Change>> {
        let malformed = || undecodable("a row event that Stele cannot decode");
        let (decoder, images) = self.open(&table.columns).ok_or_else(malformed)?;
        if !decoder.is_complete() {
            return Err(undecodable("rows without all columns: set binlog_row_image to FULL in every session"));
        }
        let (mut reader, mut changes) = (Reader(&images), Vec::new());
        while !reader.0.is_empty() {
            decoder.read_change(&mut reader, &mut changes).ok_or_else(malformed)?;
        }
        Ok(changes)
    }

    fn open<'a>(&'a self, columns: &'a [LoggedColumn]) -> Option<(Decoder<'a>, Cow<'a, [u8]>)> {
        let mut reader = Reader(&self.body);
        let count = reader.packed().filter(|count| *count == columns.len())?;
        let before = if self.operation == Operation::Insert { None } else { Some(reader.bitmap(count)?) };
        let after = if self.operation == Operation::Delete { None } else { Some(reader.bitmap(count)?) };
        let images = if self.is_compressed { wire::inflate(reader.0)?.into() } else { reader.0.into() };
        Some((Decoder { columns, before, after, has_diffs: self.operation == Operation::PartialUpdate }, images))
    }
}

struct Decoder<'a> {
    columns: &'a [LoggedColumn],
    before: Option<Bitmap<'a>>,
    after: Option<Bitmap<'a>>,
    has_diffs: bool,
}

impl Decoder<'_> {
    /// Whether old rows have their key, and new rows have every captured column.
    fn is_complete(&self) -> bool {
        self.columns.iter().enumerate().filter(|(_, column)| column.converter.is_some()).all(|(at, column)| {
            let needs_old = column.is_key || (self.has_diffs && column.field.encoding == Encoding::Json);
            self.after.is_none_or(|present| present.has(at)) && self.before.is_none_or(|present| present.has(at) || !needs_old)
        })
    }

    fn read_change(&self, reader: &mut Reader<'_>, changes: &mut Vec<Change>) -> Option<()> {
        let before = self.read_image(reader, self.before)?;
        let diffs = self.read_diff_columns(reader)?;
        let after = self.read_image(reader, self.after)?;
        let keeps_key = self.columns.iter().enumerate().all(|(at, column)| !column.is_key || before.get(at) == after.get(at));
        let old = if before.is_empty() || keeps_key { None } else { Some(self.key(&before)?) };
        if after.is_empty() {
            changes.extend(old.map(Change::Delete));
            return Some(());
        }
        match self.row(&after, &diffs, &before)? {
            (row, Some(reason)) => changes.extend(old.map(Change::Delete).into_iter().chain([Change::Invalid { row, reason }])),
            (new, None) if before.is_empty() => changes.push(Change::Insert(new)),
            (new, None) => changes.push(Change::Update { old, new }),
        }
        Some(())
    }

    /// The image is empty if the operation has none.
    fn read_image<'a>(&self, reader: &mut Reader<'a>, present: Option<Bitmap<'_>>) -> Option<Image<'a>> {
        let Some(present) = present else { return Some(Vec::new()) };
        let logged = || (0..self.columns.len()).filter(|at| present.has(*at));
        let nulls = reader.bitmap(logged().count()).filter(|nulls| !nulls.0.is_empty())?;
        let mut image = vec![None; self.columns.len()];
        for (_, at) in logged().enumerate().filter(|(bit, _)| !nulls.has(*bit)) {
            image[at] = Some(self.columns[at].field.take(reader)?);
        }
        Some(image)
    }

    /// The columns of the next after image that hold diffs. The log has one bit for each JSON column.
    fn read_diff_columns(&self, reader: &mut Reader<'_>) -> Option<Vec<usize>> {
        let json = || (0..self.columns.len()).filter(|at| self.columns[*at].field.encoding == Encoding::Json);
        let options = if self.has_diffs { reader.packed()? } else { 0 };
        let partial = match options {
            0 => return Some(Vec::new()),
            1 => reader.bitmap(json().count())?,
            _ => return None,
        };
        Some(json().enumerate().filter(|(bit, _)| partial.has(*bit)).map(|(_, at)| at).collect())
    }

    fn key(&self, image: &Image<'_>) -> Option<Row> {
        let key = self.columns.iter().zip(image).map(|(column, bytes)| bytes.filter(|_| column.is_key)).collect();
        self.row(&key, &[], image).map(|(row, _)| row)
    }

    /// Also returns the reason why the row is a dead letter, if it is one.
    fn row(&self, image: &Image<'_>, diffs: &[usize], before: &Image<'_>) -> Option<(Row, Option<String>)> {
        let bytes = image.iter().flatten().map(|value| value.len().max(size_of::<i64>())).sum();
        let (mut row, mut problem) = (Row::with_capacity(image.len(), bytes), None);
        for (at, (column, bytes)) in self.columns.iter().zip(image).enumerate() {
            let (Some(converter), Some(bytes)) = (&column.converter, bytes) else {
                row.push(Datum::Null);
                continue;
            };
            let value = match diffs.contains(&at) {
                true => Scalar::Bytes(Json::parse(before[at]?)?.patched(bytes)?.to_string().into_bytes().into()),
                false => column.field.decode(bytes, converter.kind)?,
            };
            converter.push(&mut row, value, &mut problem);
        }
        Some((row, problem))
    }
}
