//! Resolves the labels of a `TimeSeries` message to a metric name and a label set of the batch.

use crate::collector::{Checked, Collector, Pair};
use crate::error::quoted;
use crate::protobuf::Message;
use series_model::NAME_LABEL;

pub const LABELS_FIELD: u8 = 1;
const MAX_DESCRIBED_LABELS: usize = 10;

/// A series in the usual layout: the metric name, then the other labels, then all other fields.
pub struct Parts<'a> {
    pub name: &'a [u8],
    /// Still encoded. Equal bytes mean equal labels.
    pub labels: &'a [u8],
    pub rest: Message<'a>,
}

/// The label encoding of a protocol version.
pub trait LabelFormat<'a> {
    const TYPICAL_SERIES_BYTES: usize;

    /// Returns `None` for any other layout than that of [`Parts`].
    fn split(&self, series: Message<'a>) -> Option<Parts<'a>>;

    /// Appends the labels of [`Parts::labels`].
    fn read_part(&self, labels: &'a [u8], pairs: &mut Vec<Pair<'a>>) -> Checked<()>;

    /// Appends all labels of a series in any layout.
    fn read_all(&self, series: Message<'a>, pairs: &mut Vec<Pair<'a>>) -> Checked<()>;

    /// An entry of the symbol table. It is empty if there is none.
    fn symbol(&self, _reference: i64) -> &'a [u8] {
        &[]
    }

    /// The fast path, which does not parse labels that the request has had before. `pairs` is a scratch buffer.
    #[inline]
    fn identify_cached(&self, parts: &Parts<'a>, pairs: &mut Vec<Pair<'a>>, collector: &mut Collector<'a>) -> Checked<(u32, u32)> {
        pairs.clear();
        let label_set = collector.label_set(parts.labels, |builder| {
            self.read_part(parts.labels, pairs)?;
            builder.label_set(pairs)
        });
        collector.expanded_bytes += parts.name.len() + text_bytes(pairs);
        Ok((collector.builder.name(parts.name)?, label_set?))
    }

    fn identify(&self, series: Message<'a>, pairs: &mut Vec<Pair<'a>>, collector: &mut Collector<'a>) -> Checked<(u32, u32)> {
        pairs.clear();
        self.read_all(series, pairs)?;
        collector.expanded_bytes += text_bytes(pairs);
        let name = pairs.iter().position(|pair| pair.0 == NAME_LABEL.as_bytes()).map(|index| pairs.remove(index).1);
        Ok((collector.builder.name(name.unwrap_or_default())?, collector.builder.label_set(pairs)?))
    }

    /// The first labels of a series, for an error message.
    fn describe(&self, series: Message<'a>) -> String {
        let mut pairs = Vec::new();
        let is_complete = self.read_all(series, &mut pairs).is_ok() && pairs.len() <= MAX_DESCRIBED_LABELS;
        let shown = pairs.iter().take(MAX_DESCRIBED_LABELS).map(|(name, value)| format!("{}={}", quoted(name), quoted(value)));
        format!("{{{}}}", shown.chain((!is_complete).then(|| "...".to_owned())).collect::<Vec<_>>().join(", "))
    }
}

fn text_bytes(pairs: &[Pair<'_>]) -> usize {
    pairs.iter().map(|(name, value)| name.len() + value.len()).sum()
}
