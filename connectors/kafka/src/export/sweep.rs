//! Finds the keys of a partition that a snapshot has not written: those whose last message is older, and is no tombstone.
//!
//! If they do not fit the memory limit, the keys are divided by hash, and the partition is read once for each part. All calls block.

use crate::client::Scanner;
use connector_api::{Failure, Result};
use rdkafka::{Message, Offset};
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

const MAX_KEY_BYTES: usize = 64 << 20;
/// The memory of a key besides its bytes.
const ENTRY_BYTES: usize = 64;

pub(super) struct Sweep<'a> {
    pub scanner: &'a Scanner,
    pub topic: &'a str,
    /// Whether the caller has given up.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

impl Sweep<'_> {
    /// Calls `delete` with the stale keys, part by part. The snapshot began at the offset `from`.
    pub fn run(&self, partition: i32, from: i64, mut delete: impl FnMut(Vec<Vec<u8>>) -> Result<()>) -> Result<()> {
        // A part has the keys whose hash has this remainder under this divisor.
        let (hasher, mut parts) = (RandomState::new(), vec![(0_u64, 1_u64)]);
        while let Some((remainder, divisor)) = parts.pop() {
            match self.stale_keys(partition, from, |key| hasher.hash_one(key) % divisor == remainder)? {
                Some(keys) => delete(keys.into_iter().collect())?,
                None => parts.extend([(remainder, 2 * divisor), (remainder + divisor, 2 * divisor)]),
            }
        }
        Ok(())
    }

    /// `None` if they are too many.
    fn stale_keys(&self, partition: i32, from: i64, is_in_part: impl Fn(&[u8]) -> bool) -> Result<Option<HashSet<Vec<u8>>>> {
        let (mut keys, mut bytes) = (HashSet::<Vec<u8>>::new(), 0);
        let is_full = |keys: &HashSet<Vec<u8>>, bytes: usize| bytes > MAX_KEY_BYTES && keys.len() > 1;
        self.scanner.scan(self.topic, partition..partition + 1, Offset::Beginning, |message| {
            if (self.is_cancelled)() {
                return Err(Failure::transient("the export has stopped"));
            }
            let is_old = message.offset() < from;
            if let Some(key) = message.key().filter(|key| is_in_part(key)) {
                if is_old && message.payload().is_some() {
                    bytes += if keys.insert(key.to_vec()) { ENTRY_BYTES + key.len() } else { 0 };
                } else if keys.remove(key) {
                    bytes -= ENTRY_BYTES + key.len();
                }
            }
            Ok(!is_full(&keys, bytes) && (is_old || !keys.is_empty()))
        })?;
        Ok((!is_full(&keys, bytes)).then_some(keys))
    }
}
