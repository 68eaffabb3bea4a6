//! Whether a definition with more columns leaves the others as they were.

use super::{Planner, fingerprint};
use crate::analysis::lineage;
use crate::artifact::{Artifact, Strategy};
use common::schema::Table;
use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Stop};
use datafusion::logical_expr::LogicalPlan;
use sql_dialect::plan_traversal::PlanNode;

/// Whether `new`, kept to the columns of `old`, has the same plan. False where that cannot be shown.
///
/// Each is planned over its own inputs: a column that an input gains changes the meaning of `DISTINCT *` or `NATURAL JOIN`.
pub(crate) fn keeps_rows(planner: &mut Planner, (old, deployed): (&Artifact, &[Table]), (new, declared): (&Artifact, &[Table])) -> bool {
    let mut plan = |artifact: &Artifact, inputs: &[Table]| {
        inputs.iter().try_for_each(|table| planner.register(table)).ok()?;
        let sql = sql_dialect::parse::only(&artifact.sql, old.columns.iter().map(|c| c.name.as_str()));
        let plans = planner.plan(&planner.read(&sql, artifact.window.is_some()).ok()?).ok()?;
        let plan = fingerprint::deciding(&plans);
        // A deployed input may have gained columns since the rows were computed.
        let reads_more = lineage::of(plan).sources().any(|source| old.omits(source));
        super::structure::hashes(plan, &[]).ok().filter(|_| !reads_more && !has_asof_join(plan))
    };
    let same_strategy = match (&old.strategy, &new.strategy) {
        (Strategy::Merge(old), Strategy::Merge(new)) => old.order_by == new.order_by && old.columns.iter().all(|c| new.columns.contains(c)),
        (old, new) => old == new,
    };
    same_strategy
        && old.window == new.window
        && old.declared_reaches().eq(new.declared_reaches())
        && plan(old, deployed).is_some_and(|old| plan(new, declared) == Some(old))
}

/// An `ASOF JOIN` breaks ties by the columns that are read, so a new column can change the match.
fn has_asof_join(plan: &LogicalPlan) -> bool {
    let is_asof = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(join) if sql_dialect::is_asof_join(join));
    !matches!(plan.apply_plans(|node| Ok(if is_asof(node) { Stop } else { Continue })), Ok(Continue))
}

#[cfg(test)]
mod tests {
    use crate::deploy::plan::{Change, PlanOptions, plan};
    use crate::project::{Compiled, Compiler};
    use crate::testing::{cluster, compiled, session};

    /// The change of the last table.
    fn change(old: &Compiled, new: &Compiled) -> Change {
        let (catalog, mut compiler) = (cluster(old), Compiler::new(&session).unwrap());
        let mut planned = plan(new, &catalog, PlanOptions::default()).unwrap();
        assert_eq!(planned.problems, []);
        planned.verify_additive_changes(new, &catalog, |was, is| compiler.keeps_rows((was, &catalog), (is, new)));
        planned.entries.pop().unwrap().change
    }

    fn table(sql: &str) -> Compiled {
        compiled(&[("derived/x.yaml", &format!("name: a.x\nkey: {{partition: [user_id]}}\nsql: select user_id, {sql}\n"))])
    }

    #[test]
    fn only_columns_that_leave_the_others_alone_are_additive() {
        let old = table("count(*) as n from raw.events group by 1");
        for (sql, expected) in [
            ("max(at) as last, count(*) as n from raw.events group by 1", Change::Additive),
            ("count(*) as n, rank() over (order by count(*)) as place from raw.events group by 1", Change::Additive),
            ("max(at) as last, count(*) * 10 as n from raw.events group by 1", Change::Breaking),
            ("device, count(*) as n from raw.events group by 1, 2", Change::Breaking),
            ("max(at) as last, count(*) as n from raw.events where cents > 0 group by 1", Change::Breaking),
        ] {
            assert_eq!(change(&old, &table(sql)), expected, "{sql}");
        }
    }

    #[test]
    fn a_column_that_an_input_gains_is_breaking_where_whole_rows_are_compared() {
        for (sql, expected) in [
            ("select * from a.x where user_id <> ''", Change::Additive),
            ("select * from a.x union all select * from a.x", Change::Additive),
            ("select distinct * from a.x", Change::Breaking),
            ("select * from a.x union select * from a.x", Change::Breaking),
            ("select * from a.x intersect select * from a.x where device = 'ios'", Change::Breaking),
            ("select * from a.x except select * from a.x where device = 'ios'", Change::Breaking),
            ("select * from a.x l natural join a.x r", Change::Breaking),
        ] {
            let [old, new] = ["", ", cents"].map(|more| {
                let input = format!("name: a.x\nsql: select user_id, device{more} from raw.events\n");
                compiled(&[("derived/x.yaml", &input), ("derived/y.yaml", &format!("name: a.y\nsql: {sql}\n"))])
            });
            assert_eq!(change(&old, &new), expected, "{sql}");
        }
    }

    #[test]
    fn an_edit_that_the_pruned_plan_does_not_show_is_a_change() {
        let lateral = "n from (select user_id, cents + 7 as c from raw.events) e, lateral (select count(*) as n from raw.events o where o.cents = e.c) p";
        for sql in [lateral, "n from raw.events, generate_series(1, 7) g(n)"] {
            assert_eq!(change(&table(sql), &table(&sql.replace('7', "8"))), Change::Changed, "{sql}");
        }
    }
}
