//! `test --bounds`: checks that a window needs no input rows outside its declared `back` and `ahead` bounds.
//!
//! Sample windows are computed twice, from the bounded input and from the full input. The results must be equal.

use super::Outcome;
use crate::client::{Client, ErrorResponse, Unreachable};
use crate::derived::support::offline::{LoadedProject, ProjectArgs};
use crate::print;
use crate::project::Project;
use anyhow::{Result, anyhow};
use common::time::Micros;
use derived::Artifact;
use derived::analysis::bounds::Reach;
use derived::definition::unit_test::UnitTest;
use operations::deploy::unit_tests::{diff, in_memory_run, output_table};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Computes windows of tested tables twice: from what they say that they read, and from all there is.
pub async fn on_fixtures(loaded: &LoadedProject, tests: &[UnitTest], samples: usize) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for test in tests {
        let artifact = loaded.artifact(&test.contents.table)?;
        if artifact.window.is_none() || !artifact.inputs.iter().any(|i| i.reach.is_bounded()) {
            continue;
        }
        let faults = match one(loaded, artifact, test, samples).await {
            Ok(faults) => faults,
            Err(e) => format!("{e:#}\n"),
        };
        outcomes.push(Outcome { file: test.file.clone(), table: test.contents.table.clone(), faults });
    }
    Ok(outcomes)
}

/// The same with a cluster's rows, for the tables that declare bounds (`None`: for all of them). Says so where that cannot be done.
pub async fn on_cluster(
    loaded: &LoadedProject,
    project: &ProjectArgs,
    chosen: Option<&BTreeSet<String>>,
    samples: usize,
) -> Result<Vec<Outcome>> {
    let (client, files) = (Client::new(&project.more.url.url)?, Project::folder(&project.dir)?.definitions()?);
    let is_wanted = |a: &&Artifact| chosen.is_none_or(|c| c.contains(&a.name)) && a.inputs.iter().any(|input| input.declared);
    let mut outcomes = Vec::new();
    for artifact in loaded.compiled.artifacts().filter(is_wanted) {
        let table = &artifact.name;
        let asked = json!({ "files": files, "variables_of": project.more.env, "table": table, "samples": samples });
        let unchecked = |why: &str| eprintln!("warning: the bounds of {table} are not checked on a cluster's rows: {why}");
        let faults = match client.put_json::<Value>(Method::POST, &["derived", "bounds"], &asked).await {
            Err(e) if e.is::<Unreachable>() || is_not_there(&e) => Err(e.to_string()),
            Err(e) => Ok(format!("{e:#}\n")),
            Ok(found) if found["windows"] == 0 => Err("its inputs have no rows".to_owned()),
            Ok(found) if found["wrong"] == json!([]) => Ok(String::new()),
            Ok(found) => Ok(format!(
                "{}: rows differ between the bounded input {} and the full input\n",
                print::windows(&found["wrong"]),
                declared(artifact)
            )),
        };
        match faults {
            Ok(faults) => outcomes.push(Outcome { file: artifact.file.clone(), table: table.clone(), faults }),
            Err(why) => unchecked(&why),
        }
    }
    Ok(outcomes)
}

/// Whether the cluster lacks what a definition reads, as it is in these files.
fn is_not_there(e: &anyhow::Error) -> bool {
    e.downcast_ref::<ErrorResponse>().is_some_and(|refused| refused.status == StatusCode::CONFLICT)
}

async fn one(loaded: &LoadedProject, artifact: &Artifact, test: &UnitTest, samples: usize) -> Result<String> {
    let table = Arc::new(output_table(artifact).map_err(|e| anyhow!("{e}"))?);
    let in_memory_run = in_memory_run(&loaded.compiled, &loaded.cluster, artifact, test).map_err(|e| anyhow!("{e}"))?;
    let key: Vec<String> = table.key.iter().filter(|p| !p.hidden).map(|p| p.name.clone()).collect();
    let mut faults = String::new();
    for window in windows(artifact, test, samples) {
        let compute = async |narrowed| in_memory_run.compute(artifact, &table, Some(window), narrowed).await.map_err(|e| anyhow!("{e}"));
        let (whole, narrowed) = (compute(false).await?, compute(true).await?);
        let found = diff(&key, whole, narrowed);
        if !found.is_empty() {
            faults.push_str(&format!(
                "window {} to {} differs between the bounded input {} and the full input:\n{found}",
                window.0,
                window.1,
                declared(artifact)
            ));
        }
    }
    Ok(faults)
}

/// The bounds of inputs, for people.
fn declared(artifact: &Artifact) -> String {
    let bounded = artifact.inputs.iter().filter(|i| matches!(i.reach, Reach::Window(_)));
    bounded.map(|i| format!("{} ({})", i.name, i.why)).collect::<Vec<_>>().join(", ")
}

/// The windows in which rows of the test's inputs lie, with their neighbours; evenly thinned out to `samples`.
fn windows(artifact: &Artifact, test: &UnitTest, samples: usize) -> Vec<(Micros, Micros)> {
    let Some(window) = &artifact.window else { return Vec::new() };
    let mut found = BTreeSet::new();
    for (name, rows) in &test.contents.inputs {
        let Some(time) = artifact.input(name).and_then(|i| i.time.as_ref()) else { continue };
        for at in rows.iter().filter_map(|row| Micros::parse(row.get(&time.column)?.as_str()?).ok()) {
            let start = window.windows.floor(at);
            let end = window.windows.ceil(Micros(start.0 + 1));
            let before = window.windows.floor(Micros(start.0 - 1));
            found.extend([(before, start), (start, end), (end, window.windows.ceil(Micros(end.0 + 1)))]);
        }
    }
    let step = found.len().div_ceil(samples.max(1)).max(1);
    found.into_iter().step_by(step).collect()
}
