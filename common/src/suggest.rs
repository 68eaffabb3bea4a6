//! "Did you mean" suggestions for misspelled names.
//!
//! The functions take an unknown name and the known names, and return the likely matches. The caller words the message.
//! Keys, settings and definitions are matched by Jaro-Winkler similarity. Tables and columns are matched by Levenshtein distance.

use strsim::{jaro_winkler, levenshtein};

/// The Jaro-Winkler similarity that a result of [`all_similar`] must exceed.
const SIMILARITY_THRESHOLD: f64 = 0.8;
/// The largest edit distance of a result of [`closest_tables`].
const MAX_EDIT_DISTANCE: usize = 3;
/// The largest number of results of [`closest_tables`].
const MAX_SUGGESTIONS: usize = 3;
/// Shorter names are one edit away from too many unrelated names.
const MIN_TYPO_BYTES: usize = 4;

/// The candidate most similar to `name`, if its similarity is at least `min_similarity` (0 to 1). The last candidate wins a tie.
#[must_use]
pub fn most_similar<'a>(name: &str, candidates: impl Iterator<Item = &'a str>, min_similarity: f64) -> Option<&'a str> {
    let scored = candidates.map(|candidate| (jaro_winkler(candidate, name), candidate));
    scored.filter(|(score, _)| *score >= min_similarity).max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, candidate)| candidate)
}

/// All candidates whose similarity to `name` exceeds 0.8, in their given order.
#[must_use]
pub fn all_similar<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    candidates.filter(|candidate| jaro_winkler(candidate, name) > SIMILARITY_THRESHOLD).collect()
}

/// Up to three `dataset.name` candidates within three edits of `name`, ordered by distance and then by name.
///
/// The same table name in another dataset counts as distance 0.
#[must_use]
pub fn closest_tables<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let table = unqualified(name);
    let distance = |candidate: &str| {
        if unqualified(candidate) == table {
            0
        } else if lengths_allow(candidate, name, MAX_EDIT_DISTANCE) {
            levenshtein(candidate, name)
        } else {
            usize::MAX
        }
    };
    let mut found: Vec<_> = candidates.map(|c| (distance(c), c)).filter(|(edits, _)| *edits <= MAX_EDIT_DISTANCE).collect();
    found.sort_unstable();
    found.into_iter().take(MAX_SUGGESTIONS).map(|(_, candidate)| candidate).collect()
}

/// Whether `name` is exactly one edit away from `candidate`. A name of fewer than four bytes is never a typo.
#[must_use]
pub fn is_typo_of(name: &str, candidate: &str) -> bool {
    name.len() >= MIN_TYPO_BYTES && lengths_allow(candidate, name, 1) && levenshtein(candidate, name) == 1
}

/// Whether the byte lengths allow a distance of `edits`. This check keeps very long names out of the quadratic edit distance.
fn lengths_allow(a: &str, b: &str, edits: usize) -> bool {
    a.len().abs_diff(b.len()) <= edits * size_of::<char>()
}

fn unqualified(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_similar_name_must_reach_the_threshold() {
        assert_eq!(most_similar("sotre", ["listen", "store"].into_iter(), 0.8), Some("store"));
        assert_eq!(most_similar("colour", ["listen", "store"].into_iter(), 0.8), None);
        assert_eq!(most_similar("store", ["store", "stores"].into_iter(), 1.0), Some("store"), "the threshold is inclusive");
        assert_eq!(most_similar("key_c", ["key_a", "key_b"].into_iter(), 0.8), Some("key_b"), "the last candidate wins a tie");
    }

    #[test]
    fn similar_names_keep_their_order() {
        assert_eq!(all_similar("revenu", ["revenues", "blocks", "revenue"].into_iter()), ["revenues", "revenue"]);
    }

    #[test]
    fn tables_are_ranked_by_edit_distance() {
        let tables = ["raw.evnt", "raw.events", "raw.users_by_day", "staging.event", "raw.ev"];
        assert_eq!(closest_tables("raw.event", tables.into_iter()), ["staging.event", "raw.events", "raw.evnt"]);
        assert_eq!(closest_tables("raw.event", ["raw.ev", "raw.e"].into_iter()), ["raw.ev"]);
        assert!(closest_tables(&"x".repeat(1 << 16), tables.into_iter()).is_empty());
    }

    #[test]
    fn a_typo_is_one_edit_in_a_long_enough_name() {
        assert!(is_typo_of("scor", "score") && is_typo_of("scöre", "score"));
        assert!(!is_typo_of("score", "score") && !is_typo_of("socre", "score") && !is_typo_of("ids", "id"));
    }
}
