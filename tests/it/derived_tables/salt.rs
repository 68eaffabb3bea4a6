//! Key salting changes row placement only: a salted table returns the same results as an unsalted copy.

use super::{DAILY, Project, TOTALS};
use serde_json::{Value, json};

const SUMS: &str = "name: app.sums
strategy: {merge: {key: [user_id], order_by: day, columns: {cents: sum}}}
window: {every: day}
time_column: day
key: {partition: [user_id], unique: [user_id]}
sql: select user_id, at::date as day, sum(cents) as cents from raw.events group by 1, 2
";

impl Project {
    /// All rows of a range read, page by page.
    fn paged(&self, table: &str, parameters: &str) -> Vec<Value> {
        let (mut rows, mut token) = (Vec::new(), String::new());
        loop {
            let page = self.cluster.http().get(&format!("/v1/tables/{table}/rows?{parameters}{token}"));
            rows.extend(page["rows"].as_array().unwrap().clone());
            let Some(next) = page["next_page_token"].as_str() else { return rows };
            token = format!("&page_token={next}");
        }
    }

    fn twins_agree(&self) {
        let http = self.cluster.http();
        for parameters in ["limit=7", "limit=4&order=desc", "user_id=u1&limit=2", "user_id=u1&from=2026-01-03&order=desc", "prefix=u3"] {
            let plain = self.paged("app.daily", parameters);
            assert!(!plain.is_empty(), "{parameters}");
            assert_eq!(self.paged("salted.daily", parameters), plain, "{parameters}");
        }
        for (table, key) in [("daily", json!({ "user_id": "u1", "day": "2026-01-02" })), ("totals", json!({ "user_id": "u1" }))] {
            let reads = ["app", "salted"].map(|dataset| json!({ "table": format!("{dataset}.{table}"), "keys": [key] }));
            let (_, answer) = http.post("/v1/rows:batchGet", &json!({ "reads": reads })).unwrap();
            assert!(answer["tables"][0]["rows"][0].is_object(), "{answer}");
            assert_eq!(answer["tables"][1]["rows"], answer["tables"][0]["rows"]);
        }
        let row = |dataset: &str| http.get(&format!("/v1/tables/{dataset}.daily/row?user_id=u1&day=2026-01-02"));
        assert_eq!(row("salted"), row("app"));
        for query in [
            "select * from @.daily order by user_id, day",
            "select * from @.daily where user_id = 'u1' order by day desc limit 2",
            "select * from @.daily where user_id in ('u1', 'u2') and day = date '2026-01-02'",
            "select * from @.totals where user_id > 'u4' order by 1",
            "select * from @.sums order by 1",
        ] {
            let plain = http.sql(&query.replace('@', "app"));
            assert!(!plain.is_empty(), "{query}");
            assert_eq!(http.sql(&query.replace('@', "salted")), plain, "{query}");
        }
    }
}

#[test]
fn a_salted_table_is_read_and_kept_up_as_its_twin() {
    let project = Project::served();
    project.write("derived/sums.yaml", SUMS);
    for (name, plain, column) in [("daily", DAILY, "day"), ("totals", TOTALS, "user_id"), ("sums", SUMS, "user_id")] {
        let salted = plain.replace("app.", "salted.").replace("partition: [", &format!("partition: ['salt({column}, 4)', "));
        project.write(&format!("derived/salted_{name}.yaml"), &salted);
    }
    project.derived(&["apply"]).ok();
    project.fresh();
    project.twins_agree();
    let late = [("u1", "02"), ("u1", "09"), ("u77", "03")]
        .map(|(user, day)| json!({ "user_id": user, "at": format!("2026-01-{day}T23:00:00Z"), "cents": 5 }).to_string());
    assert_eq!(project.cluster.http().ingest("raw.events", &late.join("\n")).unwrap().1["rows"], 3);
    project.fresh();
    project.twins_agree();
    assert_eq!(project.derived(&["verify"]).code, Some(0));
}
