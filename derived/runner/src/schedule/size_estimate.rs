//! Run size estimate: predicts from earlier runs and input row counts whether a run reads few rows.

use crate::run_spec::MAX_SMALL_RUN_ROWS;
use common::version::RangeSet;
use derived::artifact::Artifact;
use protocol::catalog::RunMethod;
use protocol::catalog::{DeltaState, RunRecord};
use std::collections::HashMap;

/// The last full run of each table whose later runs recomputed only a part of their windows. Those say nothing about the size of the next run.
#[derive(Debug, Default)]
pub struct FullRuns(HashMap<String, RunRecord>);

impl FullRuns {
    /// Makes `run` the entry of its table in `last`, and keeps the run that it replaces if that is still needed.
    pub fn record(&mut self, last: &mut HashMap<String, RunRecord>, run: RunRecord) {
        let (table, is_repair) = (run.table.clone(), is_partial(&run));
        let previous = last.insert(table.clone(), run);
        if !is_repair {
            self.0.remove(&table);
        } else if let Some(previous) = previous.filter(|previous| !is_partial(previous)) {
            self.0.insert(table, previous);
        }
    }

    /// The sizes of the last full runs of a table and of its inputs, by table name.
    #[must_use]
    pub fn around(&self, artifact: &Artifact, last: &HashMap<String, RunRecord>) -> HashMap<String, RunRecord> {
        let size = |name: &String| {
            let run = last.get(name)?;
            let run = if is_partial(run) { self.0.get(name)? } else { run };
            let (windows, rows_in, rows_out) = (run.windows.clone(), run.rows_in, run.rows_out);
            Some((name.clone(), RunRecord { windows, rows_in, rows_out, ..RunRecord::default() }))
        };
        artifact.inputs.iter().map(|input| &input.name).chain([&artifact.name]).filter_map(size).collect()
    }
}

fn is_partial(run: &RunRecord) -> bool {
    run.method == Some(RunMethod::Prefixes) || (run.method == Some(RunMethod::Delta) && !run.windows.is_empty())
}

/// Whether a run of these windows (`None`: of a table without any) surely reads few rows; `last` has the last run of each table by
/// its name, and `all` says how many rows an input has at most, if that is known.
///
/// A table that ran before reads about as much for each window again, or without windows for what has changed since; one that did not,
/// what the last runs of its inputs gave, or all of those that no run makes.
#[must_use]
pub fn is_small(
    artifact: &Artifact,
    windows: Option<&RangeSet>,
    last: &HashMap<String, RunRecord>,
    all: impl Fn(&str) -> Option<u64>,
) -> bool {
    let rows = match (last.get(&artifact.name), windows) {
        (Some(own), Some(windows)) => expected(own, own.rows_in, windows),
        (Some(own), None) => Some(u128::from(own.rows_in)),
        (None, _) => {
            let given = |name: &String| match last.get(name) {
                Some(input) => expected(input, input.rows_out, windows?),
                None => all(name).map(u128::from),
            };
            artifact.inputs.iter().map(|input| given(&input.name)).sum()
        }
    };
    rows.is_some_and(|rows| rows <= u128::from(MAX_SMALL_RUN_ROWS))
}

/// Whether a run of a table with deltas is small; `None` for any other table. Its last run says nothing of the next one's method.
///
/// `has_cursors` says that only input changes make the run due.
#[must_use]
pub fn is_small_with_deltas(state: Option<&DeltaState>, windows: &RangeSet, has_cursors: bool) -> Option<bool> {
    let state = state.filter(|state| state.stamp != 0)?;
    Some((has_cursors && state.covers(windows)) || state.rebuild_rows <= MAX_SMALL_RUN_ROWS)
}

/// Rows of `windows` if they are like those of an earlier run; `None` if that says nothing.
#[must_use]
pub fn expected(run: &RunRecord, rows: u64, windows: &RangeSet) -> Option<u128> {
    let had = length(&run.windows);
    (had > 0).then(|| u128::from(rows) * length(windows).div_ceil(had))
}

fn length(windows: &RangeSet) -> u128 {
    windows.ranges().iter().map(|(start, end)| u128::from(end.0.abs_diff(start.0))).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::compiled;
    use common::time::Micros;

    #[test]
    fn a_run_is_expected_to_be_like_the_last_one() {
        let days = |from: i64, to: i64| RangeSet::of(Micros(from * 86_400), Micros(to * 86_400));
        let run = RunRecord { windows: days(0, 2), ..RunRecord::default() };
        assert_eq!(expected(&run, 1000, &days(5, 6)), Some(1000));
        assert_eq!(expected(&run, 1000, &days(5, 105)), Some(50_000));
        assert_eq!(expected(&run, 1000, &days(5, 6).union(&days(7, 106))), Some(50_000), "scattered windows count together");
        assert_eq!(expected(&RunRecord::default(), 1000, &days(5, 6)), None);
    }

    #[test]
    fn a_repair_by_key_prefix_does_not_make_the_next_run_look_small() {
        let source = ("sources/a.yaml", "name: raw.a\nkey: [n: int64]\ncolumns: {m: int64}\n");
        let project = compiled(&[source, ("derived/x.yaml", "name: app.x\nkey: {partition: [n]}\nsql: select n from raw.a\n")]);
        let (artifact, mut full, mut last) = (project.artifacts().next().unwrap(), FullRuns::default(), HashMap::new());
        for (method, rows_in, expected) in
            [(RunMethod::Whole, 900, 900), (RunMethod::Prefixes, 1, 900), (RunMethod::Prefixes, 2, 900), (RunMethod::Whole, 70, 70)]
        {
            full.record(&mut last, RunRecord { table: "app.x".into(), method: Some(method), rows_in, ..RunRecord::default() });
            assert_eq!((full.around(artifact, &last)["app.x"].rows_in, last["app.x"].rows_in), (expected, rows_in));
        }
    }

    #[test]
    fn a_first_run_reads_no_more_than_its_inputs_have() {
        let source = ("sources/a.yaml", "name: raw.a\nkey: [n: int64]\ncolumns: {m: int64}\n");
        let project = compiled(&[source, ("derived/x.yaml", "name: app.x\nkey: {partition: [n]}\nsql: select n from raw.a\n")]);
        let artifact = project.artifacts().next().unwrap();
        let with = |rows: Option<u64>| is_small(artifact, None, &HashMap::new(), |input| rows.filter(|_| input == "raw.a"));
        assert_eq!([None, Some(100), Some(1 << 20)].map(with), [false, true, false]);
        let ran = RunRecord { rows_in: 1 << 20, ..RunRecord::default() };
        assert!(!is_small(artifact, None, &HashMap::from([("app.x".to_owned(), ran)]), |_| Some(100)), "what it has read counts more");
    }
}
