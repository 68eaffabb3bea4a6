//! Quorum rules: a write needs two replicas and a seal all but one, so every seal finds every acknowledged entry.
//!
//! The failpoints break one rule each. The simulation must notice all three.

/// The replicas that must sync an entry. A smaller set is not used.
pub(super) const WRITE_QUORUM: usize = 2;

/// The last entry that a quorum has, given the last synced entry of each replica.
pub(super) fn commit_point(mut synced: Vec<u64>) -> u64 {
    synced.sort_unstable();
    fail::fail_point!("ack-after-one-sync", |_| synced.last().copied().unwrap_or(0));
    synced.iter().nth_back(WRITE_QUORUM - 1).copied().unwrap_or(0)
}

/// The number of sealed replicas that leave the writer no quorum.
pub(super) fn seal_quorum(replicas: usize) -> usize {
    fail::fail_point!("seal-one-replica", |_| 1);
    (replicas + 1).saturating_sub(WRITE_QUORUM).max(1)
}

/// An entry after which none was acknowledged, given the last entry of each sealed replica. `None` if too few are sealed.
pub(super) fn safe_end(replicas: usize, mut sealed: Vec<u64>) -> Option<u64> {
    sealed.sort_unstable();
    let quorum = sealed.get(..seal_quorum(replicas))?;
    fail::fail_point!("take-lower-report", |_| quorum.first().copied());
    quorum.last().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seal_covers_every_commit() {
        for (replicas, digits) in [2, 3].into_iter().flat_map(|replicas| (0..27_u64).map(move |digits| (replicas, digits))) {
            let synced = [digits % 3, digits / 3 % 3, digits / 9][..replicas].to_vec();
            for mask in 0..1 << replicas {
                let sealed = Vec::from_iter((0..replicas).filter(|at| (mask >> at) & 1 == 1).map(|at| synced[at]));
                let end = safe_end(replicas, sealed.clone());
                assert_eq!(end.is_some(), sealed.len() + 1 >= replicas);
                assert!(end.is_none_or(|end| end >= commit_point(synced.clone())), "{sealed:?} of {synced:?}");
            }
        }
    }
}
