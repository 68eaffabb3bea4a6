//! MVCC snapshots: which committed transactions a statement has seen.

use connector_api::{Failure, Result};

/// The IDs have their epoch, unlike those of the stream.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Visibility {
    /// All earlier transactions had ended.
    pub horizon: u64,
    next: u64,
    running: Vec<u64>,
}

impl Visibility {
    /// Reads `XMIN:XMAX:RUNNING,...`.
    pub fn parse(text: &str) -> Result<Self> {
        let ids = text.split([':', ',']).filter(|id| !id.is_empty()).map(|id| id.parse().ok()).collect::<Option<Vec<u64>>>();
        match ids.as_deref() {
            Some([horizon, next, running @ ..]) => Ok(Self { horizon: *horizon, next: *next, running: running.to_vec() }),
            _ => Err(Failure::transient(format!("PostgreSQL has sent the malformed snapshot '{text}'"))),
        }
    }

    pub fn sees(&self, transaction: u32) -> bool {
        (transaction.wrapping_sub(self.next as u32) as i32) < 0 && self.running.iter().all(|id| *id as u32 != transaction)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_ids_wrap_around() {
        let visibility = Visibility::parse("4294967290:4294967306:4294967290,4294967300").unwrap();
        let seen = [4_294_967_289, 4_294_967_290, 4_294_967_295, 4, 9, 10].map(|id| visibility.sees(id));
        assert_eq!(seen, [true, false, true, false, true, false]);
    }
}
