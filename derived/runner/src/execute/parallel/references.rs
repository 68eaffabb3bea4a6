//! `references` tests within the table, over all partitions: the rows of a chunk become claims, which then meet by their value.
//!
//! As in a run in one process, a row fails if the run writes it, or if the run removes the last row that it references.

use super::entry::{Entry, EntryBuilder, Kind};
use crate::execute::data_tests::self_references::SelfReferences;
use crate::table::diff::Diff;
use crate::table::encode::{Output, OutputRow};
use common::Result;
use common::time::Micros;
use std::collections::HashSet;

/// Adds the claims of a chunk. `stored` has all its rows before `delta`, and `retested` those that count as written although they stay.
///
/// Equal claims are added once, so that the claims of one value fit in memory however many rows have it.
///
/// # Errors
/// `Corrupt` if a row does not decode.
pub fn add_claims(tests: &SelfReferences<'_>, stored: &Output, delta: &Diff, retested: &Output, entries: &mut EntryBuilder) -> Result<()> {
    let (touched, mut added) = (delta.touched()?, HashSet::new());
    let mut add = |kind: Kind, row: &OutputRow<'_>, claims: Vec<Vec<u8>>| {
        for claim in claims {
            if added.insert((kind as u8, claim.clone())) {
                entries.push(kind, &claim, row.key, Micros::default(), &[]);
            }
        }
    };
    for row in delta.written()?.into_iter().chain(retested.rows()) {
        add(Kind::Target, &row, tests.targets(&row)?);
        add(Kind::ChangedReference, &row, tests.references(&row)?);
    }
    for row in stored.rows() {
        if touched.contains(row.key) {
            add(Kind::ReplacedTarget, &row, tests.targets(&row)?);
        } else {
            add(Kind::Target, &row, tests.targets(&row)?);
            add(Kind::UnchangedReference, &row, tests.references(&row)?);
        }
    }
    Ok(())
}

/// A reference that fails the run, among all claims of one value.
pub fn dangling(claims: &[Entry]) -> Option<&Entry> {
    let first = |kind: Kind| claims.iter().find(|claim| claim.kind == kind);
    if first(Kind::Target).is_some() {
        return None;
    }
    first(Kind::ChangedReference).or_else(|| first(Kind::ReplacedTarget).and(first(Kind::UnchangedReference)))
}
