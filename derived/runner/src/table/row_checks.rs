//! Tests on the output of a definition's query, which cost no decoding. `data_tests` evaluates the others on the written rows.
//!
//! The output is what readers see only if the strategy stores it unchanged. A sum of a merge can leave its range although no part does.

use super::test_failures::TestFailures;
use common::Result;
use datafusion::arrow::array::RecordBatch;
use derived::artifact::{Artifact, Strategy};
use derived::definition::row_test::RowTest;

/// Whether [`of_given`] decides a test. Only the output has the columns that a merge does not publish.
#[must_use]
pub fn is_of_given(artifact: &Artifact, test: &RowTest) -> bool {
    let is_stored_unchanged = matches!(artifact.strategy, Strategy::Replace | Strategy::Append { .. });
    (test.is_of_value() || test.answer().is_some()) && (is_stored_unchanged || !artifact.publishes(test))
}

/// Evaluates those tests on rows of the query.
///
/// # Errors
/// `InvalidArgument`, naming the first that fails, for how many rows, and the keys of some.
pub fn of_given(artifact: &Artifact, batches: &[RecordBatch]) -> Result<()> {
    artifact.tests.iter().filter(|test| is_of_given(artifact, test)).try_for_each(|test| hold(artifact, test, batches))
}

fn hold(artifact: &Artifact, test: &RowTest, batches: &[RecordBatch]) -> Result<()> {
    let mut failing = TestFailures::default();
    for batch in batches {
        failing.add(artifact, batch, &test.failing(batch)?)?;
    }
    match failing.rows {
        0 => Ok(()),
        _ => Err(test.violation(&artifact.name, &format!(" for {failing}"))),
    }
}
