//! A scalable Bloom filter of the keys that the stream writes during a verification.
//!
//! A verification skips the rows of these keys. A false positive only skips one more row, and the seeds are random, so that the next
//! verification compares it.

use bloomfilter::Bloom;

/// The keys of each filter. The next one is allocated when the last one is full. A key takes 3.6 bytes.
const CAPACITIES: [usize; 3] = [50_000, 950_000, 8_000_000];
/// Of one full filter.
const FALSE_POSITIVE_RATE: f64 = 1e-6;

/// A superset of the keys that were inserted.
#[derive(Default)]
pub(super) struct TouchedKeys {
    filters: Vec<Bloom<[u8]>>,
    /// The keys that the last filter can still take.
    room: usize,
}

impl TouchedKeys {
    pub fn contains(&self, key: &[u8]) -> bool {
        self.filters.iter().any(|filter| filter.check(key))
    }

    /// Adds a key. The error says why it cannot.
    pub fn insert(&mut self, key: &[u8]) -> Result<(), &'static str> {
        if self.contains(key) {
            return Ok(());
        }
        if self.room == 0 {
            let capacity =
                *CAPACITIES.get(self.filters.len()).ok_or("too many of its rows changed meanwhile: verify it at a quieter time")?;
            self.filters.push(Bloom::new_for_fp_rate(capacity, FALSE_POSITIVE_RATE)?);
            self.room = capacity;
        }
        self.filters.last_mut().expect("a filter has room").set(key);
        self.room -= 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_keeps_all_keys_as_it_grows_and_few_others() {
        let (mut touched, count) = (TouchedKeys::default(), CAPACITIES[0] + 1000);
        for key in (0..count).chain(0..count) {
            touched.insert(&key.to_be_bytes()).unwrap();
        }
        assert_eq!(touched.filters.len(), 2);
        assert!(touched.room >= CAPACITIES[1] - 1000, "a repeated key takes no room");
        assert!((0..count).all(|key| touched.contains(&key.to_be_bytes())));
        assert!((count..2 * count).filter(|key| touched.contains(&key.to_be_bytes())).count() < 10);
    }

    #[test]
    fn a_full_set_refuses_new_keys() {
        let mut touched = TouchedKeys::default();
        for key in 0..CAPACITIES.len() {
            touched.insert(&key.to_be_bytes()).unwrap();
            touched.room = 0;
        }
        assert!(touched.insert(b"another").unwrap_err().contains("quieter time"));
    }
}
