//! The comparison of a definition with its deployed counterpart.

use crate::artifact::Artifact;
use crate::deploy::plan::{Change, Entry, PlanOptions, plan};
use crate::project::{Compiler, Deployed, Project};
use crate::testing::{EVENTS, cluster, compiled, session};
use protocol::catalog::Definition;
use std::sync::Arc;

const COUNTS: &str = "select user_id, count(*) as n from raw.events where cents > 0 group by 1";

fn yaml(sql: &str) -> String {
    format!("name: a.x\nkey: {{partition: [user_id]}}\nsql: |\n  {}\n", sql.replace('\n', "\n  "))
}

/// The entry of `new` in a plan against `old`, whose deployed artifact is changed by `edit`.
fn entry(old: &str, edit: impl FnOnce(&mut Artifact), new: &str) -> Entry {
    let mut catalog = cluster(&compiled(&[("derived/x.yaml", &yaml(old))]));
    let definition = catalog.definition("a.x").unwrap_or_else(|| panic!("{old} does not compile")).clone();
    let mut artifact = Artifact::from_document(&definition.document).unwrap();
    edit(&mut artifact);
    let (document, fingerprint) = (artifact.to_document().unwrap(), artifact.fingerprint);
    catalog.definitions.insert("a.x".into(), Arc::new(Definition { document, fingerprint, ..definition }));
    let mut compiler = Compiler::new(&session).unwrap();
    compiler.set_deployed(Deployed::of(&catalog, ""));
    let files = [("sources/events.yaml".to_owned(), EVENTS.to_owned()), ("derived/x.yaml".to_owned(), yaml(new))];
    plan(&compiler.compile(&Project::from_files(files.into()), &[]), &catalog, PlanOptions::default()).unwrap().entries.remove(0)
}

#[test]
fn the_same_words_keep_a_fingerprint_that_was_hashed_in_another_way() {
    let other = |old: &mut Artifact| (old.format, old.fingerprint) = (5, "other".into());
    assert_eq!(entry(COUNTS, other, COUNTS).change, Change::Unchanged);
    assert_eq!(entry(COUNTS, other, &COUNTS.replace(" from", " -- all\nFROM")).change, Change::Metadata);
    assert_eq!(entry(COUNTS, other, &COUNTS.replace("> 0", "> 1")).change, Change::Changed);
    assert_eq!(entry(COUNTS, |_| {}, &COUNTS.replace("cents > 0", "(cents > 0)")).change, Change::Metadata);
}

#[test]
fn an_edit_of_any_detail_changes_the_rows() {
    let select = |value: &str, rest: &str| format!("select user_id, {value} as n from raw.events e {rest}");
    let sets = "select user_id, count(*) as n from raw.events group by";
    for (sql, was, is) in [
        (select("sum(cents) over (order by at rows 1 preceding)", ""), "1 preceding", "2 preceding"),
        (select("last_value(cents) over (order by at)", ""), "(cents)", "(cents ignore nulls)"),
        (select("cents - cents - 1", ""), "cents - 1", "(cents - 1)"),
        (select("cents", "where exists (select 1 from raw.events o where o.device = e.user_id)"), "exists", "not exists"),
        (select("cents", "where device in (select user_id from raw.events)"), " in ", " not in "),
        (select("g", ", generate_series(1, 3) s(g)"), "3", "4"),
        (select("v", ", (values (1), (2), (3), (4), (5), (6)) s(v)"), "6", "7"),
        (format!("{sets} rollup (user_id, device)"), "rollup", "cube"),
        (format!("{sets} grouping sets ((user_id, device), (cents))"), ", device), (", "), (device, "),
        ("select distinct on (user_id) user_id, cents from raw.events order by user_id, at".into(), ", at", ", at desc"),
    ] {
        assert_eq!(entry(&sql, |_| {}, &sql.replace(was, is)).change, Change::Changed, "{sql}");
    }
}

#[test]
fn an_outdated_definition_is_recomputed() {
    let found = entry(COUNTS, |old| (old.sql_version, old.fingerprint) = (1, "other".into()), COUNTS);
    assert!(found.change == Change::Changed && found.repair.as_ref().is_some_and(|n| n.contains("`stele derived apply`")), "{found:?}");
}

#[test]
fn only_sql_version_2_is_valid() {
    for (version, is_valid) in [(1, false), (2, true)] {
        let key = format!("sql_version: {version}\n");
        for files in [
            [("derived/x.yaml", yaml(COUNTS) + &key), ("stele.yaml", String::new())],
            [("derived/x.yaml", yaml(COUNTS)), ("stele.yaml", key.clone())],
        ] {
            let project = compiled(&files.each_ref().map(|(path, text)| (*path, text.as_str())));
            let messages: Vec<_> = project.problems().map(|problem| problem.message.contains("remove the setting")).collect();
            assert_eq!(messages, if is_valid { vec![] } else { vec![true] }, "{files:?}");
        }
    }
}
