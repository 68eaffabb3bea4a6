//! Lint warnings: a compiled project in, the constructs whose values can differ from PostgreSQL's out.

use super::files::Project;
use super::lint::{Finding, Level};
use super::nodes::Compiled;
use crate::compile::{NewSession, Planner};
use common::Result;
use common::schema::Table;

/// The warnings for the definitions, in order of files, without those of rules that the project turns off.
///
/// It plans each definition again, so that other commands do not pay for it. `cluster` has the raw tables that were used to compile.
///
/// # Errors
/// No session can be made, or a definition does not resolve against these tables.
pub fn deviations(project: &Project, compiled: &Compiled, cluster: &[Table], new_session: NewSession<'_>) -> Result<Vec<Finding>> {
    let off = project.lint_off().unwrap_or_default();
    let mut planner = Planner::new(&new_session()?);
    let mut found = Vec::new();
    for artifact in compiled.artifacts() {
        let parsed = planner.read(&artifact.sql, artifact.window.is_some())?;
        for table in parsed.reads.iter().filter_map(|name| compiled.table(name, cluster)) {
            planner.register(&table)?;
        }
        for deviation in planner.deviations(&parsed)?.into_iter().filter(|deviation| !off.iter().any(|rule| rule == deviation.rule)) {
            let (file, table) = (artifact.file.clone(), Some(artifact.name.clone()));
            found.push(Finding { file, table, rule: deviation.rule, message: deviation.message.to_owned(), level: Level::Warning });
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::lint::check_off;
    use crate::testing::{EVENTS, session};

    const PADDED: &str = "name: a.x\nkey: {partition: [user_id]}\nsql: select user_id, device::char(3) as d from raw.events\n";

    fn warnings(files: &[(&str, &str)]) -> Vec<String> {
        let base = [("sources/events.yaml", EVENTS)];
        let project = Project::from_files(base.iter().chain(files).map(|(p, t)| ((*p).to_owned(), (*t).to_owned())).collect());
        check_off(&project).unwrap();
        let compiled = project.compile(&session, &[]);
        assert_eq!(compiled.problems().count(), 0, "{:?}", compiled.problems().collect::<Vec<_>>());
        let found = deviations(&project, &compiled, &[], &session).unwrap();
        assert!(found.iter().all(|finding| finding.level == Level::Warning));
        found.iter().map(|finding| format!("{} {}", finding.file, finding.rule)).collect()
    }

    #[test]
    fn definitions_are_checked_against_sources_and_derived_tables() {
        let reader = "name: a.y\nkey: {partition: [user_id]}\nsql: select user_id, d::numeric as n from a.x\n";
        let found = warnings(&[("derived/x.yaml", PADDED), ("derived/y.yaml", reader)]);
        assert_eq!(found, ["derived/x.yaml char-padding", "derived/y.yaml numeric-cast"]);
    }

    #[test]
    fn a_rule_can_be_turned_off() {
        assert!(warnings(&[("derived/x.yaml", PADDED), ("stele.yaml", "lint: {off: [char-padding]}")]).is_empty());
    }
}
