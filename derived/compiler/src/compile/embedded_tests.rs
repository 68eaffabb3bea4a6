//! Embedded tests: `references` and `expect` tests that are columns of the definition's SQL.
//!
//! They enter the fingerprint, and a referenced table becomes an input. A definition has them in two cases:
//!
//! - It is deployed so, and neither its SQL nor these tests have changed. It thereby keeps its rows.
//! - It is a merge, and such a test names a column that the merge does not publish.

use super::{expectations, references};
use crate::definition::row_test::RowTest;
use crate::definition::{Definition, StrategySpec};
use std::collections::BTreeSet;

/// Whether a `references` or `expect` test names a column that only the rows before the fold have.
pub(crate) fn tests_unpublished_column(definition: &Definition) -> bool {
    let StrategySpec::Merge(merge) = &definition.strategy else { return false };
    let is_unpublished = |name: &&String| !merge.key.contains(*name) && !merge.columns.contains_key(*name);
    let unpublished: Vec<&str> = merge.order_by.iter().chain(&definition.time_column).filter(is_unpublished).map(String::as_str).collect();
    let mut tests = references::tests(definition, false).chain(expectations::tests(definition, &unpublished, false));
    tests.any(|test| test.columns().iter().any(|column| unpublished.contains(&column.as_str())))
}

/// Whether `deployed` has embedded tests, and the definition has the same ones.
pub(crate) fn has_same_embedded_tests(definition: &Definition, deployed: &[RowTest]) -> bool {
    let text = |test: &RowTest| match test {
        RowTest::Expect { expect, .. } => expect.split_whitespace().collect::<String>().to_lowercase(),
        other => other.to_string(),
    };
    let old: BTreeSet<_> = deployed.iter().filter(|test| test.answer().is_some()).map(text).collect();
    let new = references::tests(definition, true).chain(expectations::tests(definition, &[], true));
    !old.is_empty() && old == new.map(|test| text(&test)).collect()
}

#[cfg(test)]
mod tests {
    use crate::project::{Compiled, Compiler, Deployed, NodeState, Project};
    use crate::testing::{EVENTS, cluster, compiled, session};

    const STAFF: &str = "name: a.staff\ncolumns: {boss: {tests: [{references: {table: a.staff, column: id}}]}}\n\
                         sql: select user_id as id, device as boss from raw.events\n";
    const ORDERS: &str = "name: a.orders\ncolumns: {user_id: {tests: [{references: {table: a.users}}]}}\n\
                          sql: select user_id, cents from raw.events\n";
    const USERS: &str = "name: a.users\nsql: select distinct user_id from raw.events\n";
    const COUNTING: &str = "name: a.users\nsql: select user_id, count(*) as n from a.orders group by 1\n";

    #[test]
    fn a_reference_adds_no_input() {
        let project = compiled(&[("derived/s.yaml", STAFF), ("derived/o.yaml", ORDERS), ("derived/u.yaml", COUNTING)]);
        assert_eq!(project.problems().next(), None);
        let inputs: Vec<_> = project.artifacts().filter(|a| !a.tests.is_empty()).map(|a| a.dependencies()).collect();
        assert_eq!(inputs, [["raw.events"], ["raw.events"]]);
    }

    #[test]
    fn a_wrong_reference_fails_its_table_and_blocks_the_readers() {
        for (to, says) in [("a.user", "'a.user' is neither a source nor a definition"), ("a.users, column: id", "has no column 'id'")] {
            let project = compiled(&[("derived/o.yaml", &ORDERS.replace("a.users", to)), ("derived/u.yaml", COUNTING)]);
            let problem = project.problems().next().unwrap();
            assert!(problem.line == 2 && problem.message.contains("references") && problem.message.contains(says), "{problem}");
            assert!(project.nodes.iter().any(|node| node.state == NodeState::Blocked(vec!["a.orders".into()])), "{:?}", project.nodes);
        }
    }

    #[test]
    fn a_deployed_definition_keeps_its_embedded_tests_until_it_changes() {
        // This test is embedded, as the merge does not publish `cents`.
        let merge =
            "strategy: {merge: {key: [user_id], order_by: cents, columns: {device: latest}}}\ntests: [{name: paid, expect: cents > 0}]\n";
        let orders = ORDERS.replace("cents", "cents, device");
        let tested = format!("{orders}tests: [{{name: paid, expect: cents > 0}}]\n");
        let catalog = cluster(&compiled(&[("derived/o.yaml", &format!("{orders}{merge}")), ("derived/u.yaml", USERS)]));
        let mut compiler = Compiler::new(&session).unwrap();
        compiler.set_deployed(Deployed::of(&catalog, ""));
        let mut inputs = |orders: &str, users: &str| {
            let files = [("sources/events.yaml", EVENTS), ("derived/o.yaml", orders), ("derived/u.yaml", users)];
            let project: Compiled = compiler.compile(&Project::from_files(files.map(|(p, t)| (p.to_owned(), t.to_owned())).into()), &[]);
            let found = project.artifacts().find(|a| a.name == "a.orders").map(|a| a.inputs.len());
            found.unwrap_or_else(|| panic!("{:?}", project.problems().next()))
        };
        assert_eq!(inputs(&tested, USERS), 2);
        assert_eq!(inputs(&tested.replace("raw.events", "raw.events where true"), USERS), 1);
        assert_eq!(inputs(&tested.replace("> 0", "> 1"), USERS), 1);
        assert_eq!(inputs(&tested, COUNTING), 1, "the join would close a cycle");
        assert_eq!(inputs(&tested, USERS), 2);
    }
}
