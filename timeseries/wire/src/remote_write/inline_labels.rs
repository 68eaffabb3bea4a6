//! The labels of remote write 1.0: each is a message with a name and a value.

use super::label_format::{LABELS_FIELD, LabelFormat, Parts};
use crate::collector::{Checked, Pair, push_label};
use crate::protobuf::{Message, Parsed};
use series_model::NAME_LABEL;

pub struct InlineLabels;

impl<'a> LabelFormat<'a> for InlineLabels {
    const TYPICAL_SERIES_BYTES: usize = 200;

    #[inline]
    fn split(&self, mut series: Message<'a>) -> Option<Parts<'a>> {
        let (_, name) = pair(series.bytes_field(LABELS_FIELD)?).ok().filter(|pair| pair.0 == NAME_LABEL.as_bytes())?;
        let mut rest = series;
        while rest.bytes_field(LABELS_FIELD).is_some() {}
        Some(Parts { name, labels: &series.0[..series.0.len() - rest.0.len()], rest })
    }

    #[inline]
    fn read_part(&self, labels: &'a [u8], pairs: &mut Vec<Pair<'a>>) -> Checked<()> {
        let mut labels = Message(labels);
        while let Some(label) = labels.bytes_field(LABELS_FIELD) {
            push_label(pairs, pair(label)?)?;
        }
        Ok(())
    }

    fn read_all(&self, mut series: Message<'a>, pairs: &mut Vec<Pair<'a>>) -> Checked<()> {
        while let Some((number, value)) = series.field()? {
            if number == u64::from(LABELS_FIELD) {
                push_label(pairs, pair(value.bytes()?)?)?;
            }
        }
        Ok(())
    }
}

#[inline(always)]
fn pair(label: &[u8]) -> Parsed<Pair<'_>> {
    let mut label = Message(label);
    let mut pair = (label.bytes_field(1).unwrap_or_default(), label.bytes_field(2).unwrap_or_default());
    while let Some((number, value)) = label.field()? {
        match number {
            1 => pair.0 = value.bytes()?,
            2 => pair.1 = value.bytes()?,
            _ => {}
        }
    }
    Ok(pair)
}
