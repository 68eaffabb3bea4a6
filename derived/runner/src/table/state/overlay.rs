//! The state between two steps of one run: the stored entries, and the edits of the earlier steps over them.

use async_trait::async_trait;
use bytes::Bytes;
use common::Result;
use delta::{StateEdit, StateEdits, StateEntry, StateReader};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use std::collections::VecDeque;

/// Stored state with edits that are not staged yet.
pub struct Overlay<'a> {
    stored: &'a dyn StateReader,
    edits: StateEdits,
    bytes: usize,
}

impl<'a> Overlay<'a> {
    /// It has no edits at first.
    #[must_use]
    pub fn new(stored: &'a dyn StateReader) -> Self {
        Self { stored, edits: StateEdits::default(), bytes: 0 }
    }

    /// Adds the edits of a step that has read this overlay.
    pub fn apply(&mut self, step: StateEdits) {
        let size = |key: &Bytes, edit: &StateEdit| size_of::<(Bytes, StateEdit)>() + key.len() + edit.value.as_ref().map_or(0, Bytes::len);
        self.edits.bytes_added += step.bytes_added;
        for (key, mut edit) in step.entries {
            if let Some(earlier) = self.edits.entries.remove(&key) {
                (edit.replaces, self.bytes) = (earlier.replaces, self.bytes - size(&key, &earlier));
            }
            if edit.replaces || edit.value.is_some() {
                self.bytes += size(&key, &edit);
                self.edits.entries.insert(key, edit);
            }
        }
    }

    /// The edits of all steps, with those of the `last` one.
    #[must_use]
    pub fn finish(mut self, last: StateEdits) -> StateEdits {
        if self.edits.entries.is_empty() {
            return last;
        }
        self.apply(last);
        self.edits
    }

    /// Their size in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[async_trait]
impl StateReader for Overlay<'_> {
    async fn get(&self, keys: &[Bytes]) -> Result<Vec<StateEntry>> {
        if self.edits.entries.is_empty() {
            return self.stored.get(keys).await;
        }
        let unedited: Vec<Bytes> = keys.iter().filter(|key| !self.edits.entries.contains_key(*key)).cloned().collect();
        let mut found = if unedited.is_empty() { Vec::new() } else { self.stored.get(&unedited).await? };
        found.extend(keys.iter().filter_map(|key| Some((key.clone(), self.edits.entries.get(key)?.value.clone()?))));
        Ok(found)
    }

    fn scan(&self, prefixes: Vec<Bytes>) -> BoxStream<'_, Result<Vec<StateEntry>>> {
        let (edits, mut written) = (&self.edits.entries, VecDeque::<StateEntry>::new());
        for prefix in &prefixes {
            let own = edits.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(prefix));
            written.extend(own.filter_map(|(key, edit)| Some((key.clone(), edit.value.clone()?))));
        }
        let merge = move |page: Option<Vec<StateEntry>>| {
            let count = page
                .as_ref()
                .map_or(written.len(), |page| written.partition_point(|(key, _)| Some(key) <= page.last().map(|last| &last.0)));
            let mut page: Vec<_> =
                page.into_iter().flatten().filter(|(key, _)| !edits.contains_key(key)).chain(written.drain(..count)).collect();
            page.sort();
            page
        };
        let pages = self.stored.scan(prefixes).map_ok(Some).chain(stream::iter([Ok(None)]));
        pages.map_ok(merge).try_filter(|page| std::future::ready(!page.is_empty())).boxed()
    }
}
