//! Functions and errors mean the same on a stage worker as in the gateway.

use super::{Fixture, hinted};
use serde_json::json;

#[test]
fn the_functions_of_the_dialect_replace_those_of_datafusion() {
    let tables = Fixture::start();
    let sql = "select u, n, cast(v * 0.75 as int), s ->> 'kind', cast(ts as date), date_part('hour', ts), round(v / 4.0) from raw.events";
    tables.assert_same(sql);
    tables.assert_same("select u, avg(v), first_value(v order by n desc) from raw.events group by u");
}

#[test]
fn functions_with_state_and_typed_results_survive_the_transfer() {
    let tables = Fixture::start();
    for sql in [
        "select cast(v / 3.0 as decimal(9, 1)), cast(v / 3.0 as decimal(9, 4)), try_cast(s as smallint), -v, v * 1.5 from raw.events",
        "select cast(ts as text), extract(day from ts), ts - timestamp '2026-01-01', cast(ts as date) + n from raw.events",
        "select s::json -> 'tags', json_build_object('a', s::json -> 'tags', 'b', s, 'c', '[1]'::json) from raw.events",
        "select u, string_agg(s, ',' order by s), array_agg(v order by n desc), median(v) from raw.events group by u",
        "select u, max(ts - timestamp '2026-01-01'), bool_and(v > 1) from raw.events group by u",
        "select u, n, bit_or(v) over (partition by u order by n rows 1 preceding) from raw.events",
    ] {
        tables.assert_same(sql);
    }
}

#[test]
fn aggregates_whose_options_protobuf_drops_keep_their_results() {
    let tables = Fixture::start();
    for sql in [
        "select v, array_agg(distinct n order by n) from raw.events group by v order by v",
        "select u, array_agg(distinct v order by v), string_agg(distinct s, ',' order by s desc) from raw.events group by u order by u",
        "select count(*) from raw.events group by ()",
        "select count(*) from raw.events group by grouping sets ((), ())",
    ] {
        let expected = tables.rows(0, sql);
        assert!(!expected.is_empty());
        assert_eq!(tables.rows(2, sql), expected, "{sql}");
    }
}

#[test]
fn an_error_in_a_stage_reaches_the_client_unchanged() {
    let tables = Fixture::start();
    for sql in ["select u, sum(7 / (n - 250)) from raw.events group by u", "select (select id from raw.users), u from raw.events"] {
        let [local, distributed] = [0, 2].map(|tasks| tables.http.post("/v1/sql", &json!({"query": hinted(tasks, sql)})).unwrap());
        assert_eq!((local.0, distributed.0, &distributed.1["detail"]), (400, 400, &local.1["detail"]), "{sql}");
    }
}
