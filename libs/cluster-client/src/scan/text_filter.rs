//! Client-side text predicates, for a tablet server of release 0.1.0. It rejects a request with one as corrupt.

use super::TabletScan;
use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use common::partial_aggregate::GroupKey;
use common::predicate::{Predicate, Test, TextTest};
use common::{Error, Result};

/// The text predicates that were taken out of a scan.
#[derive(Debug)]
pub(super) struct TextFilter {
    tests: Vec<(String, TextTest)>,
    /// The columns that the scan returns only for these tests.
    added: Vec<String>,
}

impl TextFilter {
    /// Replaces the text predicates of `wanted` by their columns. `None` if it has none.
    pub(super) fn take_from(wanted: &mut TabletScan) -> Option<Self> {
        let mut filter = Self { tests: Vec::new(), added: Vec::new() };
        wanted.predicates.retain(|Predicate { column, test }| {
            let Test::Text(test) = test else { return true };
            filter.tests.push((column.clone(), test.clone()));
            false
        });
        for (column, _) in &filter.tests {
            match &mut wanted.grouping {
                Some(grouping) if grouping.keys.iter().all(|key| key.column != *column) => {
                    grouping.keys.push(GroupKey { column: column.clone(), grain: 1 });
                }
                None if !wanted.columns.contains(column) => wanted.columns.push(column.clone()),
                _ => continue,
            }
            filter.added.push(column.clone());
        }
        (!filter.tests.is_empty()).then_some(filter)
    }

    /// The rows or groups that pass, with the columns of the original scan.
    pub(super) fn apply(&self, mut batch: RecordBatch) -> Result<RecordBatch> {
        let failed = |e| Error::internal(format!("cannot apply a text predicate: {e}"));
        for (column, test) in &self.tests {
            let texts = batch.column_by_name(column).and_then(|texts| texts.as_string_opt::<i32>());
            let texts = texts.ok_or_else(|| Error::internal(format!("a scan has not returned the text column '{column}'")))?;
            let passing = BooleanArray::from(test.passes_each(texts.iter()).collect::<Vec<bool>>());
            batch = filter_record_batch(&batch, &passing).map_err(failed)?;
        }
        let kept: Vec<usize> = (0..batch.num_columns()).filter(|at| !self.added.contains(batch.schema_ref().field(*at).name())).collect();
        batch.project(&kept).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, Int64Array, StringArray};
    use common::partial_aggregate::Grouping;
    use common::predicate::TextRule;
    use std::sync::Arc;

    fn scan(grouping: Option<Grouping>) -> TabletScan {
        let text = Test::Text(TextTest::new(None, TextRule::one_of(vec!["b".into()])));
        let predicates = vec![Predicate { column: "s".into(), test: text }, Predicate { column: "n".into(), test: Test::IsNotNull }];
        TabletScan { columns: vec!["n".into()], predicates, grouping, ..TabletScan::default() }
    }

    #[test]
    fn the_tested_column_is_requested_and_removed_again() {
        let mut wanted = scan(None);
        let filter = TextFilter::take_from(&mut wanted).unwrap();
        assert_eq!((wanted.columns.join(","), wanted.predicates.len()), ("n,s".to_owned(), 1));
        assert!(TextFilter::take_from(&mut wanted).is_none());
        let numbers: ArrayRef = Arc::new(Int64Array::from(vec![1, 2, 3]));
        let texts: ArrayRef = Arc::new(StringArray::from(vec![Some("a"), Some("b"), None]));
        let passed = filter.apply(RecordBatch::try_from_iter([("n", numbers.clone()), ("s", texts)]).unwrap()).unwrap();
        assert_eq!(passed.columns(), [numbers.slice(1, 1)]);
    }

    #[test]
    fn groups_are_divided_by_the_tested_column() {
        let mut wanted = scan(Some(Grouping::default()));
        assert_eq!(TextFilter::take_from(&mut wanted).unwrap().added, ["s"]);
        assert_eq!(wanted.grouping.unwrap().columns(), ["s"]);
    }
}
