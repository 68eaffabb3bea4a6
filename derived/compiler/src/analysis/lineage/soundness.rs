//! Property test of lineage: if a change of one input column changes the result, the analysis has named that column.

use super::ColumnRef;
use crate::artifact::Artifact;
use crate::testing::{cases, compiled, session};
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::catalog::MemorySchemaProvider;
use datafusion::datasource::MemTable;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, Projection, col, out_ref_col, table_scan};
use datafusion::prelude::SessionContext;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::sync::Arc;

const TABLES: [&str; 2] = ["raw.a", "raw.b"];
const COLUMNS: [&str; 3] = ["x", "y", "z"];
const ROWS: usize = 6;

/// Queries with the columns `x`, `y` and `z`. `A` and `B` stand for relations with these columns, and each `?` for one of the columns.
const SHAPES: [&str; 26] = [
    "select ? + 1 as x, case when ? > 1 then ? end as y, 0 as z from A l where ? < 3",
    "select l.x, r.y, r.z from A l left join B r on l.? = r.?",
    "select l.x, r.y, l.z from A l full join B r on l.? = r.? and l.? < 3",
    "select l.x, l.y, r.z from A l join B r using (?)",
    "select l.x, l.y, l.z from A l natural join (select y, z from B s) r",
    "select l.x, p.y, l.z from A l cross join lateral (select count(*) as y from B r where r.? = l.y) p",
    "select p.x, l.y, l.z from A l left join lateral (select r.x from B r where r.? = l.? order by r.y, r.x limit 1) p on true",
    "select p.x, l.y, l.z from A l cross join lateral (select r.x + l.? as x from B r where r.y = l.y) p",
    "select l.x, l.y, p.z from A l join lateral (select r.z from B r where r.? > l.z) p on true",
    "select (select max(r.?) from B r where r.? = l.?) as x, y, z from A l",
    "select x, y, z from A l where exists (select 1 from B r where r.? = l.y + 1)",
    "select x, y, z from A l where y not in (select r.? from B r where r.? > 1)",
    "select case when z in (select r.? from B r) then 1 else 0 end as x, y, z from A l",
    "select x, y, z from A l where z >= all (select r.? from B r where r.? > 1)",
    "select count(*) filter (where ? > 1) as x, y, max(?) as z from A l group by y having min(?) < 3",
    "select count(*) as x, y, z from A l group by rollup (y, z)",
    "select count(*) over (partition by ? order by ?) as x, y, z from A l",
    "select distinct x / 4 as x, y, z from A l",
    "select distinct on (y) x, y, z from A l order by y, z, x",
    "select x, y, z from A l order by y, z, x limit 2",
    "select x / 4 as x, y, z from A l union select x / 4, y, z from B r",
    "select x, y / 2 as y, z / 2 as z from A l intersect select x, y / 2, z / 2 from B r",
    "select x, y / 2 as y, z / 2 as z from A l except select x, y / 2, z / 2 from B r",
    "select x, unnest(range(y)) as y, z from A l",
    "select v.x, l.y, l.z from A l, lateral (values (l.y), (l.z)) v(x)",
    "with recursive t as (select x, y, z from A l union all select y, x, z + 1 from t where z < 3) select x, y, z from t",
];

/// By table, column and row.
type Data = [[[Option<i64>; ROWS]; 3]; 2];

fn sample<S: Strategy>(runner: &mut TestRunner, strategy: S) -> S::Value {
    strategy.new_tree(runner).unwrap().current()
}

fn data(runner: &mut TestRunner) -> Data {
    TABLES.map(|_| COLUMNS.map(|_| std::array::from_fn(|_| sample(runner, prop::option::weighted(0.9, 0..4_i64)))))
}

fn query(runner: &mut TestRunner, shape: &str, depth: u32) -> String {
    let fill = |symbol: char| match symbol {
        '?' => COLUMNS[sample(runner, 0..COLUMNS.len())].to_owned(),
        'A' | 'B' if depth > 0 && sample(runner, any::<bool>()) => {
            let inner = SHAPES[sample(runner, 0..SHAPES.len())];
            format!("({})", query(runner, inner, depth - 1))
        }
        'A' | 'B' => TABLES[usize::from(symbol == 'B')].to_owned(),
        other => other.to_string(),
    };
    shape.chars().map(fill).collect()
}

fn artifact(sql: &str) -> Option<Artifact> {
    let [a, b] = TABLES.map(|name| format!("name: {name}\nkey: [k: int64]\ncolumns: {{x: int64, y: int64, z: int64}}\n"));
    let yaml = format!("name: a.t\nsql: {sql}\n");
    compiled(&[("sources/a.yaml", &a), ("sources/b.yaml", &b), ("derived/t.yaml", &yaml)]).artifacts().next().cloned()
}

fn batch(columns: &[[Option<i64>; ROWS]; 3]) -> RecordBatch {
    let arrays = columns.iter().map(|values| Arc::new(Int64Array::from(values.to_vec())) as ArrayRef);
    RecordBatch::try_from_iter_with_nullable(COLUMNS.into_iter().zip(arrays).map(|(name, array)| (name, array, true))).unwrap()
}

/// The sorted values of the only result column. `None` if the query is refused.
async fn result(session: &SessionContext, sql: &str, data: &Data) -> Option<Vec<String>> {
    session.catalog("datafusion").unwrap().register_schema("raw", Arc::new(MemorySchemaProvider::new())).unwrap();
    for (name, rows) in TABLES.into_iter().zip(data.iter().map(batch)) {
        session.register_table(name, Arc::new(MemTable::try_new(rows.schema(), vec![vec![rows]]).unwrap())).unwrap();
    }
    let state = session.state();
    let plan = sql_dialect::resolve::plan(&state, sql_dialect::parse::parse(&state, sql).ok()?, &[]).await.ok()?.plan;
    let mut values = Vec::new();
    for batch in session.execute_logical_plan(plan).await.ok()?.collect().await.ok()? {
        values.extend((0..batch.num_rows()).map(|row| array_value_to_string(batch.column(0), row).unwrap()));
    }
    values.sort();
    Some(values)
}

#[tokio::test]
async fn a_column_that_changes_the_result_is_in_the_lineage_and_is_followed() {
    let (mut runner, rounds, mut checked) = (TestRunner::deterministic(), cases(4, 200).cases, 0);
    for round in 0..rounds {
        let session = session().unwrap();
        for shape in SHAPES {
            // With one result column, the others count only as conditions.
            let sql = format!("select x from ({}) q", query(&mut runner, shape, round % 3));
            let (before, other) = (data(&mut runner), data(&mut runner));
            let Some((artifact, rows)) = artifact(&sql).zip(result(&session, &sql, &before).await) else { continue };
            for (table, column) in (0..TABLES.len()).flat_map(|table| (0..COLUMNS.len()).map(move |column| (table, column))) {
                let source = ColumnRef { table: TABLES[table].to_owned(), column: COLUMNS[column].to_owned() };
                let is_named = artifact.columns[0].from.contains(&source) || artifact.conditions.contains(&source);
                if artifact.input(&source.table).is_some() && (!is_named || artifact.omits(&source)) {
                    let mut after = before;
                    after[table][column] = other[table][column];
                    assert_eq!(result(&session, &sql, &after).await.as_ref(), Some(&rows), "the lineage omits {source}: {sql}");
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > rounds * 10, "only {checked} columns were outside the lineage");
}

#[test]
fn an_unknown_column_or_node_depends_on_everything() {
    let schema = batch(&Data::default()[0]).schema();
    let scan = table_scan(Some("raw.a"), &schema, None).unwrap().build().unwrap();
    let narrow = LogicalPlanBuilder::from(scan.clone()).project([col("x")]).unwrap().build().unwrap();
    for unknown in [col("gone"), out_ref_col(schema.field(0).data_type().clone(), "gone")] {
        let plan = Projection::try_new_with_schema(vec![unknown], Arc::new(narrow.clone()), narrow.schema().clone()).unwrap();
        let lineage = super::of(&LogicalPlan::Projection(plan));
        assert!(lineage.has_unresolved && lineage.columns[0].len() == COLUMNS.len(), "{lineage:?}");
    }
    let lineage = super::of(&LogicalPlanBuilder::from(scan).explain(false, true).unwrap().build().unwrap());
    assert_eq!((lineage.columns[0].len(), lineage.conditions.len()), (COLUMNS.len(), COLUMNS.len()));
}
