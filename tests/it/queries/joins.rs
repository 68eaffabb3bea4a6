//! Statistics, join order and runtime filters, on the tablets of a running server.

use crate::support::{Cluster, Http, wait_for};
use reqwest::Method;
use serde_json::{Value, json};

const FACTS: i64 = 12_000;

/// `raw.facts` has 24 rows for most values of `d`, and 12 nulls. `raw.dims` has a repeated value, a null and a value without a match.
fn load(cluster: &Cluster) -> Http {
    let http = cluster.http();
    let row = |k: i64, d: Option<i64>| format!("{}\n", json!({"k": k, "d": d, "name": d.map(|d| format!("n{d}"))}));
    let facts: String = (0..FACTS).map(|k| row(k, (k % 1000 != 999).then_some(k % 500))).collect();
    let dims: String = (1..).zip([Some(3), Some(7), Some(7), None, Some(9999)]).map(|(k, d)| row(k, d)).collect();
    for (name, rows) in [("raw.facts", facts), ("raw.dims", dims)] {
        let spec = json!({"name": name, "key": [{"k": "int64"}], "columns": {"d": "int64", "name": "string"}});
        assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
        assert_eq!(http.ingest(name, &rows).unwrap().0, 200);
    }
    http
}

fn counter(http: &Http, name: &str) -> u64 {
    let (_, text) = http.request(Method::GET, "/metrics", "*/*", None).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<f64>().ok()).unwrap_or(0.0) as u64
}

/// The lines of a physical plan.
fn plan(http: &Http, explain: &str) -> Vec<String> {
    http.sql(explain).last().unwrap()["plan"].as_str().unwrap().lines().map(str::to_owned).collect()
}

fn scan_of<'a>(plan: &'a [String], table: &str) -> (usize, &'a String) {
    plan.iter().enumerate().find(|(_, line)| line.contains(&format!("table={table},"))).unwrap_or_else(|| panic!("{plan:#?}"))
}

#[test]
fn runtime_filters_change_no_result_of_any_join_type() {
    let cluster = Cluster::up();
    let http = load(&cluster);
    for (rows, sql) in [
        (72, "select f.k from raw.facts f join raw.dims m on f.d = m.d"),
        (72, "select f.k from raw.facts f join raw.dims m on f.name = m.name and f.d = m.d"),
        (84, "select f.k from raw.facts f join raw.dims m on f.d is not distinct from m.d"),
        (74, "select f.k from raw.dims m left join raw.facts f on f.d = m.d"),
        (12_024, "select f.k from raw.facts f left join raw.dims m on f.d = m.d"),
        (12_026, "select f.k from raw.facts f full join raw.dims m on f.d = m.d"),
        (48, "select k from raw.facts f where exists (select 1 from raw.dims m where f.d = m.d)"),
        (11_952, "select k from raw.facts f where not exists (select 1 from raw.dims m where f.d = m.d)"),
        (49, "select k from raw.facts f where k = 0 or exists (select 1 from raw.dims m where f.d = m.d)"),
        (3, "select k from raw.dims m where exists (select 1 from raw.facts f where f.d = m.d)"),
        (2, "select k from raw.dims m where not exists (select 1 from raw.facts f where f.d = m.d)"),
        (4, "select k from raw.dims m where k = 5 or exists (select 1 from raw.facts f where f.d = m.d)"),
        (0, "select k from raw.dims where d not in (select d from raw.facts)"),
        (1, "select k from raw.dims where d not in (select d from raw.facts where k % 1000 <> 999)"),
        (3, "select d from raw.dims intersect select d from raw.facts"),
        (1, "select f.k from (select * from raw.facts order by k limit 5) f join raw.dims m on f.d = m.d"),
        (1, "select m.k from (select d, row_number() over (order by k) as n from raw.facts) f join raw.dims m on f.d = m.d and n = 4"),
        (4, "select f.n from (select k, max(name) as n from raw.facts group by k) f join raw.dims m on f.k = m.d"),
        (0, "select f.k from raw.facts f join raw.dims m on f.d = m.d where m.name = 'none'"),
        (72, "select f.k from raw.facts f join raw.dims m on f.d = m.d + 1"),
        (
            3,
            "select m.k from (select d, count(*) over (partition by d) as n from raw.facts) f join raw.dims m on f.d = m.d and n = 24 \
             group by m.k",
        ),
    ] {
        assert_eq!(http.sql(sql).len(), rows, "{sql}");
    }
}

#[test]
fn tablets_send_only_the_rows_that_can_match() {
    const DROPPED: &str = "stele_runtime_filter_dropped_rows_total";
    let cluster = Cluster::up();
    let http = load(&cluster);
    // The large table is written first, but the small one becomes the build side.
    let join = |on: &str| format!("select f.k, f.name from raw.facts f join raw.dims m on {on}");
    let explained = plan(&http, &format!("explain {}", join("f.d = m.d")));
    let ((dims_at, _), (facts_at, facts)) = (scan_of(&explained, "raw.dims"), scan_of(&explained, "raw.facts"));
    assert!(dims_at < facts_at && facts.contains("estimated rows=") && facts.contains("runtime filter #1 on d"), "{explained:#?}");
    assert!(explained.iter().any(|line| line.contains("builds runtime filter #1 from d")), "{explained:#?}");

    let sent = |on: &str| {
        let (before, analyzed) = (counter(&http, DROPPED), plan(&http, &format!("explain analyze {}", join(on))));
        let (_, metrics) = scan_of(&analyzed, "raw.facts").1.split_once("output_rows=").unwrap();
        let rows: u64 = metrics.split([',', ']']).next().unwrap().parse().unwrap_or_else(|_| panic!("{on}: {analyzed:#?}"));
        (rows, counter(&http, DROPPED) - before)
    };
    // On the key, the filter becomes key ranges, so no other row is read.
    assert_eq!(sent("f.k = m.d"), (3, 0));
    let (rows, dropped) = sent("f.d = m.d");
    assert!(rows == 48 && dropped > 11_000, "{rows} sent, {dropped} dropped");
    // Text keys use a Bloom filter, which may pass a few other values.
    assert!((48..200).contains(&sent("f.name = m.name").0));
}

#[test]
fn runtime_filters_pass_windows_and_come_from_computed_keys() {
    let cluster = Cluster::up();
    let http = load(&cluster);
    let over = |call: &str| format!("select m.k, f.n from (select d, {call} as n from raw.facts) f join raw.dims m on f.d = m.d");
    for (is_filtered, sql) in [
        (true, "select f.k from raw.facts f join raw.dims m on f.d = m.d + 1".to_owned()),
        (true, over("row_number() over (partition by d order by k)")),
        (true, over("count(*) over (partition by d)")),
        (false, over("count(*) over (partition by name)")),
    ] {
        let analyzed = plan(&http, &format!("explain analyze {sql}"));
        assert_eq!(scan_of(&analyzed, "raw.facts").1.contains("runtime filter #1 on d"), is_filtered, "{analyzed:#?}");
    }
}

#[test]
fn a_repeated_cte_is_evaluated_once_unless_few_of_its_rows_are_wanted() {
    let cluster = Cluster::up();
    let http = load(&cluster);
    // Only a sample shows that a join wants few rows, and planning waits at most 1 s for one.
    wait_for("a sample", || http.sql("select * from system.statistics where table_name = 'raw.facts' and column_name = 'd'").pop());
    let with = |query: &str| format!("with s as (select d, sum(k) as n from raw.facts group by d) {query}");
    let copies = |sql: &str| plan(&http, &format!("explain {sql}")).iter().filter(|line| line.contains("SharedSubplanExec")).count();
    let shared = with("select d from s where n = (select max(n) from s where n < 150000)");
    assert_eq!((copies(&shared), http.sql(&shared)), (2, vec![json!({"d": 498})]));
    let analyzed = plan(&http, &format!("explain analyze {shared}"));
    let scans = analyzed.iter().filter(|line| line.contains("table=raw.facts,"));
    assert_eq!(scans.filter(|line| line.contains("output_rows=")).count(), 1, "{analyzed:#?}");

    assert_eq!(analyzed.iter().filter(|line| line.contains("table=raw.facts,") && line.contains("in any order")).count(), 2);

    let filtered = with("select a.n + b.n from raw.dims m join s a on a.d = m.d join s b on b.d = m.d");
    assert_eq!((copies(&filtered), http.sql(&filtered).len()), (0, 3));
}

#[test]
fn statistics_are_sampled_without_any_command() {
    let cluster = Cluster::up();
    let http = load(&cluster);
    let of = |table: &str, column: &str| -> Value {
        let sql = format!("select * from system.statistics where table_name = '{table}' and column_name = '{column}'");
        wait_for("a sample", || http.sql(&sql).pop())
    };
    let small = of("raw.dims", "d");
    let found = ["table_rows", "distinct_values", "null_rows", "min_value", "max_value"].map(|name| small[name].clone());
    assert_eq!(found, [json!(5), json!(3), json!(1), json!("3"), json!("9999")]);

    let large = of("raw.facts", "k");
    let number = |name: &str| large[name].as_i64().unwrap();
    assert!(number("table_rows") == FACTS && number("table_bytes") > 0 && number("sampled_rows") <= 4200, "{large}");
    assert!(number("distinct_values") > FACTS / 2, "the sample is not spread over the table: {large}");
}
