//! The heat map and the hot keys, under a skewed load.

use crate::support::{Cluster, Finished, Http, wait_for};
use serde_json::{Value, json};

/// The smallest positive integer that a float cannot represent.
const HOT_USER: i64 = 9_007_199_254_740_993;

/// Writes 1,000 events of the hot user, and one event of each of 100 other users around it.
fn write_round(http: &Http, round: usize) {
    let others = (HOT_USER - 50..=HOT_USER + 50).filter(|user| *user != HOT_USER).map(|user| (user, round));
    let events = (0..1_000).map(|n| (HOT_USER, round * 1_000 + n)).chain(others);
    let lines: Vec<_> = events.map(|(user, n)| json!({"user_id": user, "n": n, "v": "x"}).to_string()).collect();
    let (status, answer) = http.ingest("raw.events", &lines.join("\n")).unwrap();
    assert_eq!(status, 200, "{answer}");
}

fn total(row: &Value) -> f64 {
    row["values"].as_array().unwrap().iter().map(|value| value.as_f64().unwrap()).sum()
}

#[test]
fn a_hot_user_is_named_and_split_at_and_its_table_can_be_dropped() {
    let cluster = Cluster::up();
    let http = cluster.http();
    let spec = json!({"name": "raw.events", "key": [{"user_id": "int64"}, {"n": "int64"}], "columns": {"v": "string"}});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    (0..3).for_each(|round| write_round(&http, round));

    let hot = wait_for("the hot user to be named", || {
        let hottest = http.get("/v1/admin/hot-keys?table=raw.events&metric=writes&window=15m")["keys"][0].clone();
        (hottest["key"]["values"] == json!([HOT_USER]) && hottest["share"].as_f64()? > 0.5).then_some(hottest)
    });
    assert_eq!(hot["key"]["text"], format!("user_id={HOT_USER}"));
    assert_eq!(hot["key"]["parts"], json!([{"name": "user_id", "text": HOT_USER.to_string()}]));
    assert_eq!(hot["starts_tablet"], false);
    let listed = Finished::of(&mut cluster.stele(&["admin", "hot-keys", "raw.events", "--window", "15m"])).ok();
    assert!(listed.contains(&format!("user_id={HOT_USER}")), "{listed}");

    // The hot user's keys lie between these two, and hexadecimal text sorts as its bytes do.
    let (first, after) = (hot["key"]["hex"].as_str().unwrap(), format!("{:016x}", (HOT_USER as u64 + 1) | (1 << 63)));
    wait_for("the hot user to be the brightest row", || {
        let map = http.get("/v1/admin/heatmap?table=raw.events&metric=writes");
        let rows = map["rows"].as_array().unwrap();
        let brightest = rows.iter().max_by(|a, b| total(a).total_cmp(&total(b))).filter(|row| total(row) > 0.0)?;
        assert_eq!(brightest["values"].as_array().unwrap().len(), map["recorded"].as_array().unwrap().len());
        let starts_before = brightest["start"]["hex"].as_str().is_none_or(|start| start < after.as_str());
        let ends_after = brightest["end"]["hex"].as_str().is_none_or(|end| end > first);
        (rows.len() > 1 && starts_before && ends_after).then_some(())
    });
    assert!(http.get("/v1/admin/heatmap?table=raw.events&rows=2")["rows"].as_array().unwrap().len() <= 2);

    let (tablet, at) = (hot["tablet"].to_string(), hot["key"]["values"].to_string());
    let split = Finished::of(&mut cluster.stele(&["admin", "split", &tablet, "--at", &at])).ok();
    assert!(split.contains(" is done; new tablet ids: "), "{split}");
    let tablets = http.get("/v1/admin/tablets?table=raw.events")["tablets"].clone();
    assert_eq!([&tablets[0]["end_key"], &tablets[1]["start_key"]], [&hot["key"], &hot["key"]]);
    assert!(tablets[0]["start_key"].is_null() && tablets[1]["end_key"].is_null(), "{tablets}");
    wait_for("the hot key to start the upper tablet", || {
        let hottest = http.get("/v1/admin/hot-keys?table=raw.events&metric=writes&window=15m")["keys"][0].clone();
        (hottest["starts_tablet"] == true && hottest["tablet"] == tablets[1]["id"]).then_some(())
    });
    wait_for("the writes to be in the history", || {
        let history = http.get("/v1/admin/history");
        history["points"].as_array().unwrap().iter().any(|point| point["writes"].as_f64().unwrap() > 0.0).then_some(())
    });

    assert_eq!(http.delete("/v1/tables/raw.events"), 204);
    for (route, list) in [("heatmap", "rows"), ("hot-keys", "keys")] {
        let all = http.get(&format!("/v1/admin/{route}?window=15m"));
        assert!(all[list].as_array().unwrap().iter().all(|item| item["table"] != "raw.events"), "{all}");
        assert_eq!(http.try_get(&format!("/v1/admin/{route}?table=raw.events")).unwrap().0, 404);
    }
}
