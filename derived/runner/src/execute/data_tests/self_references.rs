//! `references` tests within one table, decided by encoded values. No process then has to hold all rows of the table.
//!
//! A *claim* is a value together with the number of its test. A row offers its *targets*, and needs a target for each *reference*.

use crate::table::encode::{OutputRow, instant, type_of};
use crate::table::stored_row::value_in;
use crate::table::test_failures::TestFailures;
use crate::table::unique_check::claim_of;
use crate::table::window_records::contains_time;
use common::schema::Table;
use common::value::ValueType;
use common::{Error, Result};
use derived::artifact::{Artifact, Strategy};
use derived::definition::row_test::RowTest;
use std::collections::HashSet;

/// The first number of a claim. The lower ones are for uniqueness constraints.
const FIRST_NUMBER: u32 = 1 << 31;

/// The tests of a definition that reference its own table.
pub struct SelfReferences<'a> {
    artifact: &'a Artifact,
    table: &'a Table,
    /// Each with its column and the referenced one.
    tests: Vec<(&'a RowTest, &'a str, &'a str)>,
}

impl<'a> SelfReferences<'a> {
    /// `None` if only SQL can compare the values of some test, because equal values can have different encodings.
    #[must_use]
    pub fn of(artifact: &'a Artifact, table: &'a Table) -> Option<Self> {
        let mut tests = Vec::new();
        for test in artifact.tests.iter().filter(|test| artifact.is_self_reference(test) && artifact.publishes(test)) {
            let (column, (_, to)) = (test.columns().first()?.as_str(), test.target()?);
            let ty = type_of(table, column).ok()?;
            if type_of(table, to).ok()? != ty || !ty.is_comparable() || matches!(ty, ValueType::Float64 | ValueType::Json) {
                return None;
            }
            tests.push((test, column, to));
        }
        Some(Self { artifact, table, tests })
    }

    /// Whether there is no such test.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tests.is_empty()
    }

    /// The claims that other rows may reference.
    ///
    /// # Errors
    /// `Corrupt` if the row does not decode.
    pub fn targets(&self, row: &OutputRow<'_>) -> Result<Vec<Vec<u8>>> {
        let mut claims = Vec::new();
        for (number, (_, _, to)) in (FIRST_NUMBER..).zip(&self.tests) {
            claims.extend(self.claim(number, to, row)?);
        }
        Ok(claims)
    }

    /// The claims that some row must have as targets.
    ///
    /// # Errors
    /// As [`Self::targets`].
    pub fn references(&self, row: &OutputRow<'_>) -> Result<Vec<Vec<u8>>> {
        let mut claims = Vec::new();
        for (number, (_, column, _)) in (FIRST_NUMBER..).zip(&self.tests) {
            if self.is_tested(column, row)? {
                claims.extend(self.claim(number, column, row)?);
            }
        }
        Ok(claims)
    }

    /// The error for a reference without a target. `key` describes its row.
    #[must_use]
    pub fn violation(&self, claim: &[u8], key: String) -> Error {
        let at = claim.first_chunk::<4>().and_then(|number| u32::from_be_bytes(*number).checked_sub(FIRST_NUMBER));
        match at.and_then(|at| self.tests.get(at as usize)) {
            Some((test, ..)) => test.violation(&self.artifact.name, &format!(" for {}", TestFailures { rows: 1, keys: vec![key] })),
            None => Error::internal("a row references a value of an unknown test"),
        }
    }

    fn claim(&self, number: u32, column: &str, row: &OutputRow<'_>) -> Result<Option<Vec<u8>>> {
        value_in(self.table, column, row.key, row.cells)?.map(|value| claim_of(number, &[Some(value)])).transpose()
    }

    /// As in SQL, a test skips the past versions of an `scd2` table, and the windows that are kept from an earlier definition.
    fn is_tested(&self, column: &str, row: &OutputRow<'_>) -> Result<bool> {
        if let Strategy::Scd2(spec) = &self.artifact.strategy
            && column != spec.valid_to()
            && value_in(self.table, spec.valid_to(), row.key, row.cells)?.is_some()
        {
            return Ok(false);
        }
        let (Some(earlier), Some(window), Some(_)) = (&self.artifact.earlier, &self.artifact.window, &self.table.time_column) else {
            return Ok(true);
        };
        let time = value_in(self.table, &window.time_column, row.key, row.cells)?.and_then(|value| instant(window, &value));
        Ok(time.is_none_or(|time| !contains_time(&earlier.windows, time)))
    }
}

/// Selects the unchanged rows on which the tests of a change depend.
pub struct Relevance<'a> {
    tests: &'a SelfReferences<'a>,
    /// The targets that only replaced rows are known to have.
    lost: HashSet<Vec<u8>>,
    /// The targets that the change needs, and that no row has offered so far.
    missing: HashSet<Vec<u8>>,
}

impl<'a> Relevance<'a> {
    /// For a change that writes some rows, and overwrites or deletes the `replaced` ones.
    ///
    /// # Errors
    /// As [`SelfReferences::targets`].
    pub fn new(tests: &'a SelfReferences<'a>, written: &[OutputRow<'_>], replaced: &[OutputRow<'_>]) -> Result<Self> {
        let (mut lost, mut missing) = (HashSet::new(), HashSet::new());
        for row in replaced {
            lost.extend(tests.targets(row)?);
        }
        for row in written {
            missing.extend(tests.references(row)?);
        }
        for row in written {
            for claim in tests.targets(row)? {
                lost.remove(&claim);
                missing.remove(&claim);
            }
        }
        missing.extend(lost.iter().cloned());
        Ok(Self { tests, lost, missing })
    }

    /// Whether no further row can be relevant.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.missing.is_empty()
    }

    /// Whether an unchanged row is the first with a missing target, or references a lost one that is still missing.
    ///
    /// # Errors
    /// As [`SelfReferences::targets`].
    pub fn takes(&mut self, row: &OutputRow<'_>) -> Result<bool> {
        let mut is_relevant = false;
        for claim in self.tests.targets(row)? {
            is_relevant |= self.missing.remove(&claim);
        }
        Ok(is_relevant || self.tests.references(row)?.iter().any(|claim| self.lost.contains(claim) && self.missing.contains(claim)))
    }
}
