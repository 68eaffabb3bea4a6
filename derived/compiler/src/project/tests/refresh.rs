//! The key `refresh`, and what `explain` says about deltas.

use super::*;
use crate::artifact::explain::{Refreshing, explain_with};
use crate::artifact::{DeltaSupport, RefreshMode, RefreshStatus};
use crate::compile::delta_support;

const JOINED: &str = "select u.country, count(distinct e.at) as n from raw.events e join raw.users u on u.country = e.device group by 1";
const RECURSIVE: &str = "with recursive r as (select 1 as n from raw.users union all select n + 1 from r where n < 3) select n from r";

fn plain(sql: &str, more: &str) -> Result<(Artifact, DeltaSupport), Problem> {
    let project = compiled(&[("derived/x.yaml", &format!("name: a.x\n{more}\nsql: {sql}\n"))]);
    project.problems().next().map_or(Ok(()), |problem| Err(problem.clone()))?;
    let artifact = project.artifacts().next().unwrap().clone();
    let inputs: Vec<_> = artifact.inputs.iter().map(|input| project.table(&input.name, &[]).unwrap()).collect();
    let support = delta_support(&session, &artifact, &inputs).unwrap();
    Ok((artifact, support))
}

#[test]
fn the_refresh_mode_is_no_part_of_the_fingerprint() {
    let [auto, incremental, full] = ["", "refresh: incremental", "refresh: full"].map(|more| plain(JOINED, more).unwrap().0);
    assert_eq!([auto.refresh, incremental.refresh, full.refresh], [RefreshMode::Auto, RefreshMode::Incremental, RefreshMode::Full]);
    assert!(auto.fingerprint == incremental.fingerprint && auto.fingerprint == full.fingerprint);
    assert!(!auto.to_document().unwrap().contains("\"refresh\""), "deployed documents stay as they are");
}

#[test]
fn incremental_is_refused_with_the_reason_where_deltas_are_impossible() {
    let ignored = "refresh: incremental\ninputs: {raw.users: {on_change: ignore}}";
    for (sql, more, reason) in [(RECURSIVE, "refresh: incremental", "recurs"), (JOINED, ignored, "changes of raw.users are ignored")] {
        let problem = plain(sql, more).unwrap_err();
        assert!(problem.line == 2 && problem.message.contains(reason) && problem.message.contains("write `auto`"), "{problem}");
    }
    assert!(plain(JOINED, "refresh: sometimes").unwrap_err().message.contains("incremental"));
}

#[test]
fn explain_names_the_method_its_lookups_and_the_sizes() {
    let text = |sql, status| {
        let (artifact, support) = plain(sql, "").unwrap();
        explain_with(&artifact, &Refreshing { support, status })
    };
    let status = RefreshStatus { has_deltas: true, state_bytes: 2048, index_bytes: 1024, ..RefreshStatus::default() };
    let joined = text(JOINED, Some(status));
    for part in ["auto: by delta", "raw.events by device", "raw.users by country", "2.0 KiB of state, 1.0 KiB of indexes"] {
        assert!(joined.contains(part), "{part}: {joined}");
    }
    assert!(!joined.contains("every change computes"), "{joined}");
    assert!(text(RECURSIVE, None).contains("auto: no deltas, as "));
}
