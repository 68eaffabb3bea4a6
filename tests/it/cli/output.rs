//! Output of the CLI: escaping of user text, and closed pipes.

use crate::support::{Cluster, Finished};
use serde_json::json;

const CONTROLS: [char; 4] = ['\x1b', '\r', '\u{9b}', '\u{202e}'];

#[test]
fn user_text_is_escaped_for_people_and_exact_for_programs() {
    let cluster = Cluster::up();
    let run = |arguments: &[&str]| Finished::of(&mut cluster.stele(arguments));
    let text = String::from_iter(CONTROLS);
    let query = format!("select '{text}' as \"{text}\"");
    let table = run(&["sql", &query]).ok();
    assert!(!table.contains(CONTROLS), "{table:?}");
    let failed = run(&["sql", &format!("select cast('{text}' as int)")]);
    assert!(failed.err.contains("\\u001b") && !failed.err.contains(CONTROLS), "{failed:?}");
    assert_eq!(run(&["sql", "--format", "csv", &query]).ok(), format!("\"{text}\"\n\"{text}\"\n"));

    let formulas = "select '=1+1' as \"@a\", ' -x' as b, -1 as c, cast(-1.5 as decimal(3, 1)) as d, 'a;=b' as e";
    assert_eq!(run(&["sql", "--format", "csv", formulas]).ok(), "@a,b,c,d,e\n=1+1, -x,-1,-1.5,a;=b\n");
    let escaped = run(&["sql", "--format", "csv", "--escape-formulas", formulas]).ok();
    assert_eq!(escaped, "\"'@a\",b,c,d,e\n\"'=1+1\",\"' -x\",-1,-1.5,\"a;=b\"\n");
    run(&["sql", "--escape-formulas", formulas]).fails_with(&["--format csv"]);
}

#[test]
fn a_row_value_cannot_add_markup_to_the_ci_report() {
    let (cluster, project) = (Cluster::up(), tempfile::tempdir().unwrap());
    let http = cluster.http();
    http.post("/v1/tables", &json!({ "name": "raw.t", "key": [{ "k": "int64" }], "columns": { "v": "string" } })).unwrap();
    http.ingest("raw.t", &json!({ "k": 1, "v": "x\n```\n## Forged\n<img src=x>" }).to_string()).unwrap();
    std::fs::create_dir(project.path().join("derived")).unwrap();
    let definition = "name: app.x\nretries: 0\nkey: {partition: [k]}\nsql: select k, v::bigint as n from raw.t\n";
    std::fs::write(project.path().join("derived/x.yaml"), definition).unwrap();
    let report = Finished::of(cluster.stele(&["derived", "ci"]).arg(project.path())).out;
    let outside: String = report.split("````").step_by(2).collect();
    assert!(report.contains("Forged") && !outside.contains("Forged") && !outside.contains("<img"), "{report}");
}

#[test]
fn a_closed_pipe_ends_a_command_quietly() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let done = Finished::of(crate::support::stele().args(["config", "example", "gateway"]).stdout(writer));
    assert_eq!((done.code, done.err.as_str()), (Some(141), ""));
}
