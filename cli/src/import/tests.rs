use super::draft::Draft;
use super::manifest::Dbt;
use super::{convert, output};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;

const SCHEMA: &str = "https://schemas.getdbt.com/dbt/manifest/v12.json";

/// A node `KIND.p.NAME` with the relation `db.main.NAME`. `extra` overrides its fields.
fn node(kind: &str, name: &str, sql: &str, extra: Value) -> (String, Value) {
    let mut node = json!({
        "resource_type": kind, "name": name, "package_name": "p", "database": "db", "schema": "main", "compiled_code": sql,
        "config": {"materialized": "table"},
    });
    for (key, value) in extra.as_object().unwrap() {
        node[key.as_str()] = value.clone();
    }
    (format!("{kind}.p.{name}"), node)
}

fn model(name: &str, sql: &str) -> (String, Value) {
    node("model", name, sql, json!({}))
}

fn import_with(adapter: &str, nodes: Vec<(String, Value)>, files: &[(&str, &str)], float_division: bool) -> Draft {
    let dir = tempfile::tempdir().unwrap();
    let project = dir.path().join("project");
    fs::create_dir_all(project.join("target")).unwrap();
    for (path, text) in files {
        fs::create_dir_all(project.join(path).parent().unwrap()).unwrap();
        fs::write(project.join(path), text).unwrap();
    }
    let (macros, nodes): (BTreeMap<String, Value>, _) = nodes.into_iter().partition(|(id, _)| id.starts_with("macro."));
    let metadata = json!({"dbt_schema_version": SCHEMA, "adapter_type": adapter, "project_name": "p"});
    let manifest = json!({"metadata": metadata, "nodes": nodes, "macros": macros});
    let path = project.join("target/manifest.json");
    fs::write(&path, manifest.to_string()).unwrap();
    convert(&Dbt::read(&path).unwrap(), &project, float_division, false).unwrap()
}

fn import(nodes: Vec<(String, Value)>) -> Draft {
    import_with("duckdb", nodes, &[], false)
}

fn yaml(draft: &Draft, path: &str) -> Value {
    derived::definition::yaml::read("", &draft.files[path]).unwrap()
}

fn sql<'a>(draft: &'a Draft, name: &str) -> &'a str {
    draft.files[&format!("derived/main/{name}.sql")].trim_end()
}

#[track_caller]
fn assert_reported(draft: &Draft, note: &str, subject: &str) {
    let report = draft.report.render(usize::MAX);
    let mut subjects = report.lines().skip_while(|line| !line.contains(note)).skip(1).take_while(|line| line.starts_with("    "));
    assert!(subjects.any(|line| line.contains(subject)), "{report}");
}

#[test]
fn only_real_references_are_rewritten() {
    let cases = [
        ("duckdb", r#"select * from "db"."main"."t""#, "select * from main.t"),
        ("duckdb", r#"select * from"db"."main"."t"where true"#, "select * from main.t where true"),
        (
            "duckdb",
            "select 'db.main.t', $$db.main.t$$ /* db.main.t */ from DB.Main.T;",
            "select 'db.main.t', 'db.main.t' /* db.main.t */ from main.t",
        ),
        ("duckdb", "select db.main.t.a from db.main.t", r#"select "t".a from main.t"#),
        (
            "duckdb",
            r#"select 1 from db.main."My-T" join main."my-t" x on true"#,
            r#"select 1 from main.my_t as "my-t" join main.my_t x on true"#,
        ),
        ("duckdb", r#"select main."my-t" from x, main."my-t" main"#, r#"select main."my-t" from x, main.my_t main"#),
        ("duckdb", r#"select 1 from x where a is distinct from main."my-t""#, r#"select 1 from x where a is distinct from main."my-t""#),
        (
            "duckdb",
            r#"select "Id" from x order by a desc, b desc nulls first"#,
            r#"select "id" from x order by a desc nulls last, b desc nulls first"#,
        ),
        ("duckdb", "select '{{a}}', '{#'", "select '{{ '{' }}{a}}', '{{ '{' }}#'"),
        ("postgres", r#"select "Id", e'a\'b' from x order by a desc"#, r#"select "Id", 'a''b' from x order by a desc"#),
        (
            "bigquery",
            "select \"it's\", r'\\d' # c\nfrom `db.main.t`, `db`.`main`.`t` u",
            "select 'it''s', '\\d' -- c\nfrom main.t, main.t u",
        ),
        ("bigquery", r"select '\x41\u00e9\101\'', '''a'b''' /* /* */ from x", "select 'AéA''', 'a''b' /* / * */ from x"),
        ("duckdb", r#"select 'a''\', "a""b", 7 // 2, 2 ** 1e-3, d->>'k'"#, r#"select 'a''\', "a""b", 7 // 2, 2 ** 1e-3, d->>'k'"#),
        ("snowflake", "select 1 // c\nfrom x", "select 1 -- c\nfrom x"),
        ("snowflake", r#"select "ID", getdate() from DB.MAIN.T"#, r#"select "id", current_timestamp from main.t"#),
    ];
    for (adapter, compiled, expected) in cases {
        let draft = import_with(adapter, vec![model("t", "select 1"), model("My-T", "select 1"), model("m", compiled)], &[], false);
        assert_eq!(sql(&draft, "m"), expected);
    }
}

#[test]
fn names_are_valid_and_distinct() {
    let long = "x".repeat(300);
    let other = |name: &str, schema: &str, alias: &str| node("model", name, "select 1", json!({"schema": schema, "alias": alias}));
    let draft = import(vec![model("a-b", "select 1"), model("a_b", "select 1"), other("c", "../..", "1/x"), other("d", "system", &long)]);
    let tables = draft.names.tables();
    assert_eq!([tables["model.p.a_b"], tables["model.p.a-b"], tables["model.p.c"]], ["main.a_b", "main.a_b_2", "_____._1_x"]);
    assert!(tables["model.p.d"].starts_with("system_.x"));
    assert!(tables.values().all(|table| common::schema::check_table_name(table).is_ok()));
    assert_reported(&draft, "Renamed", "main.a-b -> main.a_b_2");
}

#[test]
fn integer_division_is_reported_or_rewritten() {
    let nodes = || vec![model("half", "select a / b"), model("exact", "select a / 2.0, '/'")];
    let draft = import(nodes());
    assert_reported(&draft, "Integer division", "main.half");
    assert!(!draft.report.render(9).contains("main.exact"));
    assert!(!import_with("postgres", nodes(), &[], false).report.render(9).contains("division"));
    assert_eq!(sql(&import_with("duckdb", nodes(), &[], true), "half"), "select a * cast(1 as double) / b");
}

#[test]
fn an_ephemeral_model_is_a_view_whose_clock_schedules_its_readers() {
    let cte = " __dbt__cte__e as (\nselect now() as t\n)";
    let draft = import(vec![
        node("model", "e", "select now() as t", json!({"config": {"materialized": "ephemeral"}})),
        node("model", "m", &format!("with{cte} select t from __dbt__cte__e"), json!({"extra_ctes": [{"id": "model.p.e", "sql": cte}]})),
        model("n", "select t from db.main.m"),
    ]);
    assert_eq!(yaml(&draft, "derived/main/e.yaml"), json!({"name": "main.e", "kind": "view", "sql": "e.sql"}));
    assert_eq!(sql(&draft, "m"), "with __dbt__cte__e as (select * from main.e) select t from __dbt__cte__e");
    assert_eq!(yaml(&draft, "derived/main/m.yaml")["schedule"], "every 1d");
    assert!(yaml(&draft, "derived/main/n.yaml")["schedule"].is_null());
}

#[test]
fn an_incremental_branch_is_removed_or_its_model_is_left_out() {
    let incremental = |name: &str, strategy: &str, branch: &str, compiled: &str| {
        let raw = ["select id from x {% if is_incremental() -%} ", branch, " {% endif %}"].concat();
        let config = json!({"materialized": "incremental", "unique_key": "id", "incremental_strategy": strategy});
        let extra = json!({"raw_code": raw, "relation_name": format!("db.main.{name}"), "config": config});
        node("model", name, &format!("select id from x {compiled}"), extra)
    };
    let draft = import(vec![
        incremental("a", "merge", "where id > (select max(id) from {{ this }})", "where id > (select max(id) from db.main.a)"),
        incremental("b", "delete+insert", "where id > 5", ""),
        incremental("c", "merge", "where id > {{ var('n') }}", "where id > 5"),
        incremental("d", "merge", "{{ newer() }}", "where id not in (select id from db.main.d)"),
        incremental("e", "merge", "{{ newer() }}", ""),
        model("reader", "select * from db.main.c"),
    ]);
    assert_eq!([sql(&draft, "a"), sql(&draft, "b")], ["select id from x"; 2]);
    assert_eq!(yaml(&draft, "derived/main/a.yaml")["key"]["unique"], json!(["id"]));
    assert!(yaml(&draft, "derived/main/b.yaml")["key"].is_null());
    assert!(!draft.files.contains_key("derived/main/c.yaml") && !draft.files.contains_key("derived/main/d.yaml"));
    assert_reported(&draft, "returns only new rows", "main.c");
    assert_reported(&draft, "may have an is_incremental()", "main.e");
    assert_reported(&draft, "until its input exists", "main.reader reads main.c");
}

#[test]
fn sql_that_depends_on_the_command_the_date_or_the_data_is_reported() {
    let jinja = |name: &str, raw: &str| node("model", name, "select 1", json!({"raw_code": raw}));
    let define = |id: &str, body: &str| (format!("macro.{id}"), json!({"macro_sql": body}));
    let nodes = vec![
        define("utils.spine", "{{ adapter.dispatch('days', 'utils')() }}"),
        define("utils.duckdb__days", "{% call statement('n') %} it's {% endcall %}{{ spine() }}"),
        define("dates.today", "{% macro today() %} current_date {% endmacro %}"),
        define("p.is_run", "{{ return(flags['WHICH'] == 'run') }}"),
        jinja("command", "{% if execute and is_run() %}{% endif %}"),
        jinja("started", "'{{ '}}' ~ run_started_at }}'"),
        jinja("clock", "{% set d = modules.datetime.date.today() %}"),
        jinja("data", "{{ utils.spine() }}"),
        jinja("star", "{{ adapter.get_columns_in_relation(x) }}"),
        jinja("plain", "select run_started_at, {{ dates.today() }}, {{ var('run_query()') }} {# {{ flags.WHICH }} #}"),
    ];
    let draft = import(nodes.clone());
    assert_reported(&draft, "may be a placeholder", "main.command (WHICH, through p.is_run)");
    assert_reported(&draft, "on the date", "main.started");
    assert_reported(&draft, "on the date", "main.clock");
    assert_reported(&draft, "on the data", "main.data (statement, through utils.spine)");
    assert_reported(&draft, "tables and columns", "main.star");
    assert!(!draft.report.render(9).contains("main.plain"));
    for (run, is_named) in
        [(r#"{"args": {"which": "run"}}"#, false), (r#"{"args": {"which": "run"}, "metadata": {"invocation_id": "x"}}"#, true)]
    {
        let draft = import_with("duckdb", nodes.clone(), &[("target/run_results.json", run)], false);
        assert_eq!(draft.report.render(9).contains("main.command"), is_named);
    }
}

#[test]
fn a_microbatch_model_reads_one_window_of_its_timed_inputs() {
    let nodes = |compiled: Option<&str>| {
        let config = json!({
            "materialized": "incremental", "incremental_strategy": "microbatch", "event_time": "day", "batch_size": "month",
            "begin": "2025-03-15T00:00:00",
        });
        let extra = json!({
            "config": config, "compiled_code": compiled, "original_file_path": "m.sql", "depends_on": {"nodes": ["model.p.t", "model.p.t2"]},
            "raw_code": "select * from {{ ref('t').render() }} a, {{ ref('t') }} b, {{ ref('t2') }}",
        });
        let timed = json!({"relation_name": "db.main.t", "config": {"event_time": "at"}});
        vec![node("model", "t", "select 1", timed), model("t2", "select 1"), node("model", "m", "", extra)]
    };
    let run = r#"{"results": [{"unique_id": "model.p.m", "batch_results": {"successful": [["2025-03-01T00:00:00+00:00", ""]]}}]}"#;
    let batch = "select * from db.main.t a, (select * from db.main.t where at >= '2025-03-01 00:00:00+00:00' \
                 and at < '2025-04-01 00:00:00+00:00') b, db.main.t2";
    let files =
        [("target/run_results.json", run), ("target/compiled/p/m/m_2025-02.sql", "old"), ("target/compiled/p/m/m_2025-03.sql", batch)];
    let expected = "select * from (\nselect * from main.t a, (select * from main.t where at >= {{ window.start }} and at < {{ window.end }}) b, \
                    main.t2\n) as dbt_batch\nwhere day >= {{ window.start }} and day < {{ window.end }}";
    for draft in
        [import(nodes(Some("select * from db.main.t a, db.main.t b, db.main.t2"))), import_with("duckdb", nodes(None), &files, false)]
    {
        assert_eq!(sql(&draft, "m"), expected);
        let keys = yaml(&draft, "derived/main/m.yaml");
        assert_eq!([&keys["start"], &keys["meaning"]], ["2025-03-01T00:00:00Z", "per_window"]);
    }
    assert_reported(&import_with("duckdb", nodes(None), &files[1..], false), "it is not compiled", "main.m");
    assert_reported(&import(nodes(Some("select * from db.main.t"))), "unclear which references", "main.m");
}

#[test]
fn a_snapshot_becomes_scd2() {
    let config = json!({"strategy": "check", "check_cols": ["A"], "unique_key": "a || b", "hard_deletes": "invalidate"});
    let draft = import(vec![node("snapshot", "s", "select a, b from x", json!({"config": config}))]);
    let scd2 = json!({
        "key": ["dbt_unique_key"], "check": ["a"], "invalidate_deletes": true, "valid_from": "dbt_valid_from", "valid_to": "dbt_valid_to",
    });
    assert_eq!(yaml(&draft, "derived/main/s.yaml")["strategy"]["scd2"], scd2);
    assert!(sql(&draft, "s").starts_with("select *, a || b as dbt_unique_key from ("));
}

#[test]
fn tests_become_column_tests_or_tables() {
    let test = |name: &str, kind: &str, reads: &[&str], config: Value| {
        let metadata = json!({"name": kind, "kwargs": {"column_name": "id", "field": "id", "values": ["x"]}});
        let extra = json!({"test_metadata": metadata, "attached_node": reads[0], "depends_on": {"nodes": reads}, "config": config});
        node("test", name, "select * from db.main.a", extra)
    };
    let (a, b) = ("model.p.a", "model.p.b");
    let draft = import(vec![
        model("a", "select 1 as id"),
        model("b", "select id from db.main.a"),
        test("t1", "not_null", &[b], json!({})),
        test("t2", "accepted_values", &[b], json!({})),
        test("t3", "relationships", &[b, a], json!({})),
        test("cycle", "relationships", &[a, b], json!({})),
        test("filtered", "unique", &[a], json!({"where": "id > 0", "error_if": ">5"})),
        test("warning", "unique", &[a], json!({"severity": "WARN"})),
    ]);
    let expected = json!(["not_null", {"accepted_values": ["x"]}, {"references": {"table": "main.a", "column": "id"}}]);
    assert_eq!(yaml(&draft, "derived/main/b.yaml")["columns"]["id"]["tests"], expected);
    assert!(yaml(&draft, "derived/main/a.yaml")["columns"].is_null());
    assert_eq!(yaml(&draft, "derived/dbt_tests/cycle.yaml")["tests"][0]["expect"], "not (failures != 0)");
    assert_eq!(yaml(&draft, "derived/dbt_tests/filtered.yaml")["tests"][0]["expect"], "not (failures >5)");
    assert!(yaml(&draft, "derived/dbt_tests/warning.yaml")["tests"].is_null());
}

#[test]
fn a_seed_keeps_its_types_and_duplicates() {
    let config = json!({"delimiter": ";", "column_types": {"Zip": "varchar(5)"}});
    let nodes = vec![
        node("seed", "s", "", json!({"original_file_path": "s.csv", "config": config})),
        node("source", "alias", "", json!({"identifier": "s"})),
        model("m", "select * from db.main.s"),
    ];
    let draft = import_with("snowflake", nodes, &[("s.csv", "\u{feff}Id;Zip;note\n01;007;a,b\n1;null; c\n")], false);
    assert_eq!(draft.files["seeds/main.s.csv"], "row_number,id,zip,note\n1,1,007,\"a,b\"\n2,1,,\" c\"\n");
    let columns = json!({"row_number": "int64", "id": "int64", "zip": "string", "note": "string"});
    assert_eq!(yaml(&draft, "seeds/main.s.yaml")["columns"], columns);
    assert_eq!(sql(&draft, "s_columns"), "select \"id\", \"zip\", \"note\"\nfrom main.s");
    assert_eq!(sql(&draft, "m"), "select * from main.s_columns as \"s\"");
    assert_eq!(draft.names.table("source.p.alias"), Some("main.s"));
    assert!(!draft.report.render(9).contains("Not carried over"), "{}", draft.report.render(9));
}

#[test]
fn a_seed_outside_the_project_is_not_read() {
    let seed = |name: &str, package: &str, path: &str| node("seed", name, "", json!({"original_file_path": path, "package_name": package}));
    let nodes = vec![seed("a", "p", "../x.csv"), seed("b", "../..", "x.csv"), seed("c", "p", ".env"), model("m", "select 1")];
    let draft = import_with("duckdb", nodes, &[("../x.csv", "a\n1\n"), (".env", "a\n1\n")], false);
    assert!(!draft.files.keys().any(|path| path.starts_with("seeds/")));
    assert_reported(&draft, "The seed cannot be read", "main.a (../x.csv): its path leaves");
    assert_reported(&draft, "The seed cannot be read", "main.b (x.csv): its path leaves");
    assert_reported(&draft, "The seed cannot be read", "main.c (.env): it is not a .csv file");
}

#[test]
fn a_source_has_the_columns_of_the_catalog() {
    let columns = json!({"Tags": {"type": "VARCHAR[]", "index": 2}, "Price": {"type": "DECIMAL(12,2)", "index": 1}});
    let catalog = json!({"sources": {"source.p.known": {"columns": columns}}}).to_string();
    let nodes = vec![node("source", "known", "", json!({})), node("source", "unknown", "", json!({})), model("m", "select 1")];
    let draft = import_with("duckdb", nodes, &[("target/catalog.json", catalog.as_str())], false);
    let source = derived::definition::Source::parse("s.yaml", &draft.files["sources/main.known.yaml"]).unwrap();
    let columns: Vec<String> = source.spec.columns.iter().map(|column| format!("{} {}", column.name, column.ty)).collect();
    assert_eq!(columns, ["price decimal(12,2)", "tags list<string>"]);
    assert_reported(&draft, "columns are unknown", "main.unknown");
}

#[test]
fn a_time_of_day_is_stored_as_text_and_read_as_a_time() {
    let relation = |ty: &str| json!({"columns": {"id": {"type": "INTEGER", "index": 1}, "At": {"type": ty, "index": 2}}});
    let built = json!({
        "model.p.t": relation("time(6) without time zone"), "model.p.v": relation("TIME"), "model.p.a": relation("TIMESTAMP"),
        "seed.p.s": relation("TIME"),
    });
    let catalog = json!({"nodes": built, "sources": {"source.p.raw": relation("TIME")}}).to_string();
    let nodes = vec![
        model("a", "select * from db.main.t x, db.main.v y, db.main.s z"),
        model("t", "select 1 as id, time '10:00' as at -- note"),
        node("model", "v", "select 1 as id, time '10:00' as at", json!({"config": {"materialized": "view"}})),
        node("seed", "s", "", json!({"original_file_path": "s.csv"})),
        node("source", "raw", "", json!({})),
    ];
    let draft = import_with("duckdb", nodes, &[("target/catalog.json", catalog.as_str()), ("s.csv", "id,at\n1,10:00\n2,null\n")], false);
    let stored = "select * replace (cast(\"at\" as text) as \"at\") from (\nselect 1 as id, time '10:00' as at\n) as dbt_model";
    assert_eq!(sql(&draft, "t"), stored);
    assert_eq!(sql(&draft, "t_columns"), "select * replace (cast(\"at\" as time) as \"at\")\nfrom main.t");
    assert_eq!(sql(&draft, "v"), "select 1 as id, time '10:00' as at");
    assert_eq!(sql(&draft, "a"), "select * from main.t_columns x, main.v y, main.s_columns z");
    assert_eq!(draft.files["seeds/main.s.csv"], "id,at\n1,10:00\n2,\n");
    for table in ["s", "raw"] {
        let expected = format!("select \"id\", cast(\"at\" as time) as \"at\"\nfrom main.{table}");
        assert_eq!(sql(&draft, &format!("{table}_columns")), expected);
    }
    assert_reported(&draft, "A time of day is stored as text", "main.t.at");
}

#[test]
fn an_unusable_manifest_gets_a_clear_error() {
    let nodes = json!({"m": {"resource_type": "model"}});
    let manifest = |schema: &str| json!({"metadata": {"dbt_schema_version": schema}, "nodes": nodes}).to_string();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("manifest.json");
    for (text, expected) in [
        ("name: p".to_owned(), "not a dbt manifest"),
        (manifest(&SCHEMA.replace("manifest", "catalog")), "not a dbt manifest"),
        (manifest(&SCHEMA.replace("v12", "v6")), "v7 to v12"),
        (manifest(SCHEMA), "not compiled"),
    ] {
        fs::write(&path, text).unwrap();
        let error = format!("{:#}", Dbt::read(&path).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_failed_write_leaves_nothing_and_overwrites_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("out");
    let files = |paths: &[&str], text: &str| paths.iter().map(|path| ((*path).to_owned(), text.to_owned())).collect::<BTreeMap<_, _>>();
    assert!(output::write(&out, &files(&["a", "a/b"], "")).is_err());
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    output::write(&out, &files(&["a"], "first")).unwrap();
    assert!(output::check_unused(&out).is_err() && output::write(&out, &files(&["a"], "second")).is_err());
    assert_eq!(fs::read_to_string(out.join("a")).unwrap(), "first");
}
