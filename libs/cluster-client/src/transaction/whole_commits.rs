//! Finds seqs of several tablets that have all of each two-phase commit or none of it. It does no I/O.
//!
//! A tablet answers a poll only after it has applied every transaction that had committed before. Only commits during the polls can
//! therefore be torn. Once any tablet has shown such a commit, the next poll finds it on all its tablets.

use protocol::rpc::tablet::RecentCommit;
use std::collections::HashSet;

/// What the polls of one tablet have shown.
pub(super) struct Polled {
    /// Its visible seq in the first poll.
    pub first: u64,
    /// Its visible seq in the poll before the last one, if there was one.
    pub previous: Option<u64>,
    /// Its commits since before the first poll, according to the last one.
    pub commits: Vec<RecentCommit>,
}

/// The lowest such seqs that have the first poll. `None` if it takes another poll to know them.
pub(super) fn lowest_seqs(tablets: &[Polled]) -> Option<Vec<u64>> {
    let ids_up_to = |seqs: &[u64]| -> HashSet<u64> {
        tablets.iter().zip(seqs).flat_map(|(tablet, seq)| tablet.commits.iter().filter(move |c| c.seq <= *seq)).map(|c| c.id).collect()
    };
    let complete = ids_up_to(&Vec::from_iter(tablets.iter().map(|tablet| tablet.previous.unwrap_or(0))));
    let mut seqs: Vec<u64> = tablets.iter().map(|tablet| tablet.first).collect();
    loop {
        let included = Some(ids_up_to(&seqs)).filter(|ids| ids.is_subset(&complete))?;
        let raise =
            |tablet: &Polled| tablet.commits.iter().filter(|c| included.contains(&c.id)).map(|c| c.seq).fold(tablet.first, u64::max);
        let raised: Vec<u64> = tablets.iter().map(raise).collect();
        if raised == seqs {
            return Some(seqs);
        }
        seqs = raised;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    const TABLETS: usize = 4;

    /// Commits are decided at random times, and reach their tablets in any order.
    struct Model {
        random: StdRng,
        /// The ids that each tablet has applied. Their positions are their seqs.
        logs: [Vec<u64>; TABLETS],
        unapplied: Vec<(usize, u64)>,
        decided: u64,
    }

    impl Model {
        fn pass_time(&mut self, decides: bool) {
            for _ in 0..self.random.random_range(0..6) {
                if decides && self.random.random_bool(0.3) {
                    self.decided += 1;
                    self.unapplied.extend((0..TABLETS).filter(|_| self.random.random_bool(0.5)).map(|tablet| (tablet, self.decided)));
                } else if !self.unapplied.is_empty() {
                    let (tablet, id) = self.unapplied.swap_remove(self.random.random_range(0..self.unapplied.len()));
                    self.logs[tablet].push(id);
                }
            }
        }

        fn settle(&mut self, tablet: usize) {
            self.logs[tablet].extend(self.unapplied.extract_if(.., |(of, _)| *of == tablet).map(|(_, id)| id));
        }

        fn is_torn(&self, seqs: &[u64]) -> bool {
            let halves = || self.logs.iter().zip(seqs).map(|(log, seq)| log.split_at(*seq as usize));
            halves().flat_map(|(seen, _)| seen).any(|id| halves().any(|(_, later)| later.contains(id)))
        }
    }

    #[test]
    fn no_commit_is_torn_and_a_pause_ends_the_search() {
        let mut torn_first_polls = 0;
        for seed in 0..3000 {
            let mut model = Model { random: StdRng::seed_from_u64(seed), logs: Default::default(), unapplied: Vec::new(), decided: 0 };
            model.pass_time(true);
            let (before, mut polls) = (model.logs.clone().map(|log| log.len()), Vec::<Vec<u64>>::new());
            let seqs = loop {
                assert!(polls.len() < 5, "seed {seed}");
                let (mut visible, mut tablets) = (Vec::new(), Vec::new());
                for (at, &before) in before.iter().enumerate() {
                    model.settle(at);
                    model.pass_time(polls.len() < 3);
                    visible.push(model.logs[at].len() as u64);
                    let commits = model.logs[at].iter().zip(1..).skip(before).map(|(&id, seq)| RecentCommit { id, seq, age_us: 0 });
                    let (first, previous) = (polls.first().unwrap_or(&visible)[at], polls.last().map(|poll| poll[at]));
                    tablets.push(Polled { first, previous, commits: commits.collect() });
                }
                polls.push(visible);
                if let Some(seqs) = lowest_seqs(&tablets) {
                    break seqs;
                }
            };
            (0..TABLETS).for_each(|tablet| model.settle(tablet));
            assert!(!model.is_torn(&seqs) && seqs.iter().zip(&polls[0]).all(|(seq, first)| seq >= first), "seed {seed}");
            torn_first_polls += usize::from(model.is_torn(&polls[0]));
        }
        assert!(torn_first_polls > 300, "the model must make the search necessary");
    }
}
