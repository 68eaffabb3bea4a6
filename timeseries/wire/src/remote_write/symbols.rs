//! The labels of remote write 2.0: pairs of references into the request's symbol table.

use super::label_format::{LABELS_FIELD, LabelFormat, Parts};
use crate::collector::{Checked, Pair, invalid, push_label};
use crate::error::{Error, Result};
use crate::protobuf::{Message, Value};
use series_model::binary::put_varint;
use series_model::{MAX_SERIES_BYTES, NAME_LABEL};

const SYMBOLS_FIELD: u64 = 4;
const MAX_SYMBOLS: usize = 2_000_000;

pub struct Symbols<'a>(Vec<&'a [u8]>);

impl<'a> Symbols<'a> {
    /// The symbols of a request, which may follow the series that use them.
    pub fn of(request: &'a [u8]) -> Result<Self> {
        let (mut request, mut symbols) = (Message(request), Vec::new());
        while let Some((number, value)) = request.field()? {
            match number {
                SYMBOLS_FIELD if symbols.len() == MAX_SYMBOLS => return Err(Error::too_large(MAX_SYMBOLS, "symbols")),
                SYMBOLS_FIELD => symbols.push(value.bytes()?),
                _ => {}
            }
        }
        Ok(Self(symbols))
    }

    #[inline(always)]
    fn resolve_next(&self, references: &mut Message<'_>) -> Checked<&'a [u8]> {
        let reference = references.varint().map_err(|_| invalid("labels_refs must have an even number of references"))?;
        match usize::try_from(reference).ok().and_then(|index| self.0.get(index)) {
            Some(symbol) if symbol.len() <= MAX_SERIES_BYTES => Ok(symbol),
            found => Err(unusable(reference, found.is_some())),
        }
    }

    #[inline]
    fn resolve(&self, references: &[u8], pairs: &mut Vec<Pair<'a>>) -> Checked<()> {
        let mut references = Message(references);
        while !references.0.is_empty() {
            push_label(pairs, (self.resolve_next(&mut references)?, self.resolve_next(&mut references)?))?;
        }
        Ok(())
    }
}

#[cold]
fn unusable(reference: u64, exists: bool) -> series_model::Error {
    if exists {
        invalid(format!("a label has more than the {MAX_SERIES_BYTES} bytes that a series may have; shorten it"))
    } else {
        invalid(format!("the label reference {reference} is outside the symbol table"))
    }
}

impl<'a> LabelFormat<'a> for Symbols<'a> {
    const TYPICAL_SERIES_BYTES: usize = 50;

    #[inline]
    fn split(&self, mut series: Message<'a>) -> Option<Parts<'a>> {
        let mut references = Message(series.bytes_field(LABELS_FIELD)?);
        let (label, name) = (self.resolve_next(&mut references).ok()?, self.resolve_next(&mut references).ok()?);
        (label == NAME_LABEL.as_bytes()).then_some(Parts { name, labels: references.0, rest: series })
    }

    #[inline]
    fn read_part(&self, labels: &'a [u8], pairs: &mut Vec<Pair<'a>>) -> Checked<()> {
        self.resolve(labels, pairs)
    }

    fn symbol(&self, reference: i64) -> &'a [u8] {
        self.0.get(reference as usize).copied().filter(|symbol| symbol.len() <= MAX_SERIES_BYTES).unwrap_or_default()
    }

    fn read_all(&self, mut series: Message<'a>, pairs: &mut Vec<Pair<'a>>) -> Checked<()> {
        let mut packed = Vec::new();
        while let Some((number, value)) = series.field()? {
            match value {
                _ if number != u64::from(LABELS_FIELD) => {}
                Value::Varint(reference) => put_varint(&mut packed, reference),
                _ => packed.extend_from_slice(value.bytes()?),
            }
        }
        self.resolve(&packed, pairs)
    }
}
