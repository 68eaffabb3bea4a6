//! Queries that distributed engines are known to get wrong give the same rows over any number of tasks.

use super::{EVENTS, Fixture, MANY_TASKS, USERS};
use serde_json::json;

#[test]
fn every_join_type_keeps_the_unmatched_rows_of_both_sides_once() {
    let tables = Fixture::start();
    for kind in ["inner", "left", "right", "full"] {
        tables.assert_same(&format!("select id, u, n from raw.users {kind} join raw.events on id = u"));
    }
    for sql in [
        "select id from raw.users where exists (select 1 from raw.events where u = id)",
        "select id from raw.users where not exists (select 1 from raw.events where u = id)",
        "select u, n from raw.events where not exists (select 1 from raw.users where u = id)",
        "select id from raw.users where team = 1 or exists (select 1 from raw.events where u = id)",
        "select id, u, n from raw.users full join raw.events on id + 1 = u * 2 and n < 3",
        "select id, count(n) from raw.users left join raw.events on id < u - 45 group by id",
        "select count(*), sum(id * n) from raw.users cross join raw.events",
    ] {
        assert!(!tables.assert_same(sql).is_empty(), "{sql}");
    }
}

#[test]
fn one_null_in_one_tablet_empties_not_in() {
    let tables = Fixture::start();
    assert!(tables.assert_same("select u, n from raw.events where u not in (select friend from raw.users)").is_empty());
    assert!(!tables.assert_same("select u, n from raw.events where u not in (select friend from raw.users where id < 69)").is_empty());
}

#[test]
fn set_operations_see_all_rows_of_both_sides() {
    let tables = Fixture::start();
    let common = tables.assert_same("select count(*) from (select u from raw.events intersect select id from raw.users) t");
    assert_eq!(common, [json!([30])]);
    for sql in [
        "select u from raw.events except select id from raw.users",
        "select v from raw.events except all select team from raw.users",
        "select u from raw.events union select id from raw.users",
        "select u from raw.events union all select count(*) from raw.users union all select -1",
    ] {
        tables.assert_same(sql);
    }
}

#[test]
fn limits_hold_for_the_whole_query() {
    let tables = Fixture::start();
    // Any three users will do, but all tasks must join the same three.
    let any_three = "select count(*), count(distinct id) from (select id from raw.users limit 3) t cross join raw.events";
    assert_eq!(tables.assert_same(any_three), [json!([3 * EVENTS, 3])]);
    tables.assert_same("select id, n from (select id from raw.users order by name limit 3) t join raw.events on id = u");
    tables.assert_same("select u, n from raw.events order by v desc nulls last, u, n limit 7 offset 3 -- ordered");
    for sql in
        ["select distinct v from raw.events limit 1", "select distinct 1 from system.changes limit 1", "select u from raw.events limit 1"]
    {
        for tasks in [1, 2, MANY_TASKS] {
            assert_eq!(tables.rows(tasks, sql).len(), 1, "{tasks} tasks: {sql}");
        }
    }
}

#[test]
fn a_join_with_mostly_empty_build_partitions_loses_no_rows() {
    let tables = Fixture::start();
    let one = "select id, n from (select id from raw.users where name = 'u12') t left join raw.events on id = u";
    assert_eq!(tables.assert_same(one).len(), 3);
    assert!(tables.assert_same("select id, n from raw.users join raw.events on id = u where name = 'nobody'").is_empty());
}

#[test]
fn groups_sorts_limits_and_windows_combine_in_any_order() {
    let tables = Fixture::start();
    assert_eq!(tables.assert_same("select count(*), min(u), max(n) from raw.events"), [json!([EVENTS, 0, 299])]);
    for sql in [
        "select u, count(*), sum(v), count(distinct v) from raw.events group by u order by u -- ordered",
        "select n as u, count(*) from raw.events group by 1",
        "select u, count(*) from (select u, n from raw.events order by v, u, n limit 100) t group by u",
        "select sum(c) from (select u, count(*) c from raw.events group by u order by c desc, u limit 5) t",
        "select v, u % 2, count(*) from raw.events group by rollup (v, u % 2)",
        "select count(*), max(v) from raw.events where s = 'none'",
        "select u, n, row_number() over w, lag(v) over w, sum(v) over w from raw.events window w as (partition by u order by n)",
        "select u, n, rank() over (partition by (v * 2) % 3 order by u, n) from raw.events",
        "select u, n from raw.events order by u, n -- ordered",
    ] {
        tables.assert_same(sql);
    }
}

#[test]
#[ignore = "long: run by .ci/long"]
fn subqueries_in_other_stages_are_waited_for() {
    let tables = Fixture::start();
    for sql in [
        "select id, n from raw.users join raw.events e on id = u where v = (select min(v) from raw.events i where i.u = e.u) order by 1, 2 limit 20",
        "select u from raw.events group by u having count(*) > (select count(*) / 20 from raw.users)",
        "select u, n from raw.events where v = (select max(v) from raw.events)",
        "select u, sum(v) * 1000 / (select sum(v) from raw.events) from raw.events group by u",
        "select u, sum(v + (select max(team) from raw.users)) from raw.events group by u",
        "select u, n from raw.events where v >= (select team from raw.users where id = 11)",
        "select u, (select name from raw.users where id = 0) from raw.events where n < (select max(team) from raw.users where id < (select 12))",
    ] {
        assert!(!tables.assert_same(sql).is_empty(), "{sql}");
    }
    assert_eq!(tables.assert_same("select count(*) from raw.users"), [json!([USERS])]);
    let two_rows = tables.http.try_sql(&super::hinted(2, "select u, (select team from raw.users) as team from raw.events"));
    assert!(two_rows.unwrap_err().contains("more than one row"));
}

#[test]
fn float_sums_are_exact_over_any_number_of_tasks() {
    let tables = Fixture::start();
    // Each three events add up to 1.
    let total = (EVENTS / 3) as f64;
    for tasks in [1, 2, MANY_TASKS] {
        let row = &tables.rows(tasks, "select sum(f), avg(f) from raw.events")[0];
        assert_eq!((row[0].as_f64(), row[1].as_f64()), (Some(total), Some(total / EVENTS as f64)), "{tasks} tasks");
        let sums = tables.rows(tasks, "select sum(f) from raw.events where u between 4 and 5 group by u order by u");
        assert_eq!(sums.iter().map(|row| row[0].as_f64().unwrap()).collect::<Vec<_>>(), [1.0, 100.0], "{tasks} tasks");
    }
}
