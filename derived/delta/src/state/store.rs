//! Access to state entries: the interface of their storage, the edits of a step, and reads that see those edits.

use super::format::{entry_bytes, seal, unseal};
use crate::budget::Meter;
use crate::error::Result;
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The key and the value of one entry. Both are opaque outside this crate.
pub type StateEntry = (Bytes, Bytes);

/// Reads the state that the previous step or rebuild has left.
#[async_trait]
pub trait StateReader: Send + Sync {
    /// The entries of these keys, which are sorted and distinct. Keys without an entry are left out, and the order is free.
    async fn get(&self, keys: &[Bytes]) -> common::Result<Vec<StateEntry>>;

    /// The entries whose keys start with one of `prefixes`. These are sorted, and none is a prefix of another.
    fn scan(&self, prefixes: Vec<Bytes>) -> BoxStream<'_, common::Result<Vec<StateEntry>>>;
}

/// The change of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateEdit {
    /// The new value. `None` deletes the entry.
    pub value: Option<Bytes>,
    /// Whether the entry exists.
    pub replaces: bool,
}

/// The changes that a step makes to the state.
#[derive(Debug, Default)]
pub struct StateEdits {
    /// By key.
    pub entries: BTreeMap<Bytes, StateEdit>,
    /// The change in the bytes of all keys and values.
    pub bytes_added: i64,
}

/// State in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryState(pub BTreeMap<Bytes, Bytes>);

impl MemoryState {
    /// Applies the edits of a step.
    pub fn apply(&mut self, edits: StateEdits) {
        for (key, edit) in edits.entries {
            match edit.value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
    }
}

#[async_trait]
impl StateReader for MemoryState {
    async fn get(&self, keys: &[Bytes]) -> common::Result<Vec<StateEntry>> {
        Ok(keys.iter().filter_map(|key| Some((key.clone(), self.0.get(key)?.clone()))).collect())
    }

    fn scan(&self, prefixes: Vec<Bytes>) -> BoxStream<'_, common::Result<Vec<StateEntry>>> {
        let entries = |prefix: Bytes| Ok(under(&self.0, &prefix).map(|(key, value)| (key.clone(), value.clone())).collect());
        stream::iter(prefixes).map(entries).boxed()
    }
}

fn under<'m, V>(map: &'m BTreeMap<Bytes, V>, prefix: &'m Bytes) -> impl Iterator<Item = (&'m Bytes, &'m V)> {
    map.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(prefix))
}

/// Payloads by key.
pub(super) type Payloads = foldhash::HashMap<Bytes, Bytes>;

/// The entries during one step: the stored ones, with the step's edits over them.
pub(super) struct Entries<'a> {
    reader: &'a dyn StateReader,
    /// The lock is never held across an await.
    edits: Mutex<StateEdits>,
}

impl<'a> Entries<'a> {
    pub fn new(reader: &'a dyn StateReader) -> Self {
        Self { reader, edits: Mutex::default() }
    }

    pub async fn get(&self, mut keys: Vec<Bytes>, meter: &Meter) -> Result<Payloads> {
        let (mut found, mut edited) = (Payloads::default(), Vec::new());
        keys.sort_unstable();
        keys.dedup();
        {
            let edits = self.edits.lock();
            keys.retain(|key| edits.entries.get(key).map(|edit| edited.extend(edit.value.clone().map(|v| (key.clone(), v)))).is_none());
        }
        if !keys.is_empty() {
            let stored = self.reader.get(&keys).await?;
            meter.read(stored.len())?;
            edited.extend(stored);
        }
        meter.fits(add_payloads(&mut found, edited)?)?;
        Ok(found)
    }

    pub async fn scan(&self, mut prefixes: Vec<Bytes>, meter: &Meter) -> Result<Payloads> {
        prefixes.sort_unstable();
        prefixes.dedup_by(|next, kept| next.starts_with(kept));
        let (mut found, mut bytes, mut stored) = (Payloads::default(), 0, self.reader.scan(prefixes.clone()));
        while let Some(entries) = stored.try_next().await? {
            meter.read(entries.len())?;
            bytes += add_payloads(&mut found, entries)?;
            meter.fits(bytes)?;
        }
        let edits = self.edits.lock();
        for (key, edit) in prefixes.iter().flat_map(|prefix| under(&edits.entries, prefix)) {
            match &edit.value {
                Some(value) => found.insert(key.clone(), unseal(key, value)?),
                None => found.remove(key),
            };
        }
        Ok(found)
    }

    /// Replaces the stored payload `old` by `new`. A step sets each key at most once.
    pub fn set(&self, key: Bytes, old: Option<&[u8]>, new: Option<&[u8]>, meter: &Meter) -> Result<()> {
        if old == new {
            return Ok(());
        }
        let [old_bytes, new_bytes] = [old, new].map(|payload| payload.map_or(0, |payload| entry_bytes(&key, payload)));
        meter.hold(new_bytes.max(key.len()))?;
        let edit = StateEdit { value: new.map(|payload| seal(&key, payload)), replaces: old.is_some() };
        let mut edits = self.edits.lock();
        edits.bytes_added += new_bytes as i64 - old_bytes as i64;
        edits.entries.insert(key, edit);
        Ok(())
    }

    pub fn finish(self) -> StateEdits {
        self.edits.into_inner()
    }
}

/// Returns the bytes of the entries.
fn add_payloads(found: &mut Payloads, entries: Vec<StateEntry>) -> Result<usize> {
    let mut bytes = 0;
    found.reserve(entries.len());
    for (key, value) in entries {
        bytes += key.len() + value.len();
        let payload = unseal(&key, &value)?;
        found.insert(key, payload);
    }
    Ok(bytes)
}
