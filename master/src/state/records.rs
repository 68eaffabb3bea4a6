//! Replicated records: compare-and-swap writes to the key-value store that gateways receive with the catalog.

use super::ClusterState;
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::{Record, RecordWrite};

/// Applies the writes in order.
///
/// # Errors
/// `FailedPrecondition` if a record has neither the expected version nor the new value.
pub(super) fn write(state: &mut ClusterState, writes: &[RecordWrite], at: Micros) -> Result<()> {
    for RecordWrite { key, value, expected } in writes {
        let old = state.records.get(key);
        if old.map(|record| &record.value) == value.as_ref() {
            continue;
        }
        if expected.is_some_and(|expected| expected != old.map_or(0, |record| record.version)) {
            return Err(Error::refused(format!("record '{key}' was changed by another request: try again")));
        }
        match value.clone() {
            Some(value) => {
                state.records.insert(key.clone(), Record { key: key.clone(), value, version: state.version + 1, written_at: at })
            }
            None => state.records.remove(key),
        };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conditional_write_can_be_repeated_but_not_overtaken() {
        let mut state = ClusterState::default();
        let put = |value: u32, version| [RecordWrite::put("a/b", &value).unwrap().if_version(version)];
        write(&mut state, &put(1, 0), Micros(1)).unwrap();
        write(&mut state, &put(1, 0), Micros(2)).unwrap();
        assert_eq!(state.records["a/b"].written_at, Micros(1));
        write(&mut state, &put(2, 0), Micros(3)).unwrap_err();
        write(&mut state, &put(2, 1), Micros(3)).unwrap();
        write(&mut state, &[RecordWrite::delete("a/b")], Micros(4)).unwrap();
        assert!(state.records.is_empty());
    }
}
