//! Tests of which statements are key lookups, and of the plan cache. `tests/it/queries/lookups.rs` compares results.

use super::*;
use common::ids::TableId;

fn events() -> Arc<Table> {
    let spec = r#"{"name": "raw.events", "key": [{"id": "string"}, {"at": "timestamp desc"}, {"n": "int64"}],
        "columns": {"kind": "string", "user": "string", "Mixed Case": "int64"}}"#;
    Arc::new(Table::create(TableId(1), TableKind::Raw, serde_json::from_str(spec).unwrap()).unwrap())
}

fn plan(lookups: &KeyLookups, table: &Arc<Table>, sql: &str) -> Option<Arc<Plan>> {
    lookups.plan(&lexer::lex(sql)?, sql, |name| (name == table.name).then(|| table.clone())).map(|(plan, _)| plan)
}

fn is_lookup(sql: &str) -> bool {
    let table = events();
    plan(&KeyLookups::default(), &table, sql)
        .is_some_and(|plan| plan.read(&Default::default(), &table, &lexer::lex(sql).unwrap().literals, &[]).is_some())
}

#[test]
fn these_are_lookups() {
    for sql in [
        "select * from raw.events where id = 'a'",
        "SELECT Kind, \"Mixed Case\", \"user\", attrs\nFROM RAW.\"events\" WHERE ID='it''s é';",
        "select n from raw.events where n = -5 and at = timestamp '2026-01-31 12:00:00' and id = ''",
        "select n from raw.events where id = 'a' and at > '2026-01-31' and at <= '2026-02-01T00:00:00.5Z' order by at desc, n limit 5",
        "select n from raw.events where id = 'a' and at between '2026-01-01' and '2026-02-01' order by id, at asc, n desc",
    ] {
        assert!(is_lookup(sql), "{sql}");
    }
}

#[test]
fn anything_doubtful_is_left_to_the_planner() {
    for list in ["user", "kind, kind", "missing", "kind as k", "*, kind", "distinct kind", "count(*)", "events.kind", "é", "\"kind"] {
        assert!(!is_lookup(&format!("select {list} from raw.events where id = 'a'")), "{list}");
    }
    for rest in [
        "id = 1",
        "id = 'a",
        "id = 'a''",
        "id = 'a\\'",
        "id = e'a'",
        "id = 'a' 'b'",
        "id = date '2026-01-01'",
        "id = $0",
        "id > 'a'",
        "id <> 'a'",
        "id = 'a' -- note",
        "id = 'a'; select 1",
        "id = 'a' or id = 'b'",
        "id = 'a' and id = 'b'",
        "id = 'a' and kind = 'b'",
        "id = 'a' and n = 1",
        "id = 'a' and at > '2026-01-01' and at >= '2026-01-02'",
        "id = 'a' and at > '2026-02-30'",
        "id = 'a' and at > '9999-01-01'",
        "id = 'a' and at > '2026-01-01T00:00:00+01:00'",
        "id = 'a' and at > '2026-01-01T00:00:00.1234567'",
        "id = 'a' and at = '2026-01-01' and n>-1",
        "id = 'a' and at = '2026-01-01' and n = 1.5",
        "id = 'a' and at = '2026-01-01' and n = 9223372036854775808",
        "id = 'a' order by n",
        "id = 'a' order by at, n",
        "id = 'a' order by at nulls first",
        "id = 'a' limit 0",
        "id = 'a' limit 1 offset 1",
    ] {
        assert!(!is_lookup(&format!("select * from raw.events where {rest}")), "{rest}");
    }
    assert!(!is_lookup(&format!("select * from raw.events where id = '{}'", "a".repeat(MAX_SQL_BYTES))));
}

#[test]
fn parameters_must_match_the_statement() {
    let fits = |sql: &str, count: usize| lexer::lex(sql).unwrap().uses_each_once(count);
    assert!(fits("a = $2 and b = $1", 2) && fits("a = 1", 0));
    assert!(!fits("a = $1", 0) && !fits("a = $1", 2) && !fits("a = $2", 1) && !fits("a = $1 and b = $1", 2));
}

#[test]
fn a_plan_is_shared_by_a_shape_until_its_table_changes() {
    let (lookups, table) = (KeyLookups::default(), events());
    let first = plan(&lookups, &table, "select * from raw.events where id = 'a' limit 1").unwrap();
    let sql = "select *  from raw.events where id='b' limit 20";
    assert!(Arc::ptr_eq(&first, &plan(&lookups, &table, sql).unwrap()));
    let mut altered = Table::clone(&table);
    altered.columns.pop();
    let second = plan(&lookups, &Arc::new(altered), sql).unwrap();
    assert_eq!(second.output.schema().fields().len(), first.output.schema().fields().len() - 1);
    assert!(lookups.plan(&lexer::lex(sql).unwrap(), sql, |_| None).is_none());
}

#[test]
fn the_cache_is_bounded() {
    let (lookups, table) = (KeyLookups::default(), events());
    for bits in 0..MAX_PLANS + 10 {
        let cased = |(position, letter): (usize, char)| if (bits >> position) & 1 == 1 { letter.to_ascii_uppercase() } else { letter };
        let start: String = "select kind from".chars().enumerate().map(cased).collect();
        let column = if (bits >> 6) & 1 == 1 { "ID" } else { "id" };
        assert!(plan(&lookups, &table, &format!("{start} raw.events where {column} = 'a'")).is_some());
    }
    assert_eq!(lookups.plans.read().len(), MAX_PLANS);
}
