//! The formats and encodings of REST ingest.

use super::{Loader, gzip};
use serde_json::{Value, json};

const ARROW: &str = "application/vnd.apache.arrow.stream";

fn post(loader: &Loader, path: &str, headers: &[(&str, &str)], body: Vec<u8>) -> (u16, Vec<u8>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let request = reqwest::Client::builder().no_proxy().build().unwrap().post(format!("{}{path}", loader.cluster.url()));
        let response =
            headers.iter().fold(request, |request, (name, value)| request.header(*name, *value)).body(body).send().await.unwrap();
        (response.status().as_u16(), response.bytes().await.unwrap().to_vec())
    })
}

/// The result of a query as an Arrow stream.
pub fn arrow(loader: &Loader, query: &str) -> Vec<u8> {
    let (status, body) = post(loader, "/v1/sql", &[("accept", ARROW)], json!({ "query": query }).to_string().into_bytes());
    assert_eq!(status, 200);
    body
}

fn ingest(loader: &Loader, query: &str, (kind, encoding): (&str, &str), body: impl Into<Vec<u8>>) -> (u16, Value) {
    let headers = [("content-type", kind), ("content-encoding", encoding)];
    let (status, answer) = post(loader, &format!("/v1/tables/raw.t/ingest{query}"), &headers, body.into());
    (status, serde_json::from_slice(&answer).unwrap())
}

#[test]
fn every_format_is_stored() {
    let loader = Loader::new();
    let bodies: [(&str, (&str, &str), Vec<u8>); 8] = [
        ("?null=NA&null=-", ("text/csv; charset=utf-8", "identity"), "id,name,n\n1,a,NA\n".into()),
        ("", ("text/tab-separated-values", "identity"), "id\tname\n2\tb\n".into()),
        ("", ("application/json", "identity"), "[\n {\"id\": 3, \"name\": \"c\"}\n]".into()),
        ("", (ARROW, "identity"), arrow(&loader, "select 4 as id, 'd' as name")),
        ("", ("text/csv", "gzip"), gzip("id;name\n5;e\n")),
        ("", ("text/plain", "gzip"), gzip("{\"id\":6,\"name\":\"f\"}\n")),
        ("", ("text/csv", "identity"), "{\"id\":7,\"name\":\"g\"}\n".into()),
        ("?format=csv&header=id,name", ("text/plain", "identity"), "8,h\n".into()),
    ];
    for (query, headers, body) in bodies {
        let (status, answer) = ingest(&loader, query, headers, body);
        assert_eq!((status, &answer["rows"]), (200, &json!(1)), "{headers:?}: {answer}");
    }
    assert_eq!(loader.rows("select name from raw.t order by id"), "a;b;c;d;e;f;g;h");
    assert_eq!(ingest(&loader, "?mode=replace", ("text/csv", "identity"), "id,n\n1,9\n").0, 200);
    assert_eq!(loader.rows("select name, n from raw.t where id = 1"), ",9");
}

#[test]
fn errors_name_their_lines() {
    let (loader, csv) = (Loader::new(), ("text/csv", "identity"));
    let many: String = (10..1_510).map(|id| format!("{id},x,1\n")).collect();
    let (status, answer) = ingest(&loader, "", csv, format!("id,name,n\n1,\"a\nb\",1\n2,c,many\n{many}"));
    assert_eq!((status, &answer["rows"], &answer["errors"][0]["line"]), (207, &json!(1_501), &json!(4)), "{answer}");
    let (_, metrics) = loader.cluster.http().request(reqwest::Method::GET, "/metrics", "*/*", None).unwrap();
    for series in [r#"{format="csv",outcome="stored"} 1501"#, r#"{format="csv",outcome="rejected"} 1"#] {
        assert!(metrics.contains(&format!("stele_ingest_rows_total{series}\n")), "{series} is missing from:\n{metrics}");
    }

    let mut cut = gzip(&format!("id,name,n\n{many}"));
    cut.truncate(cut.len() - 20);
    for (query, headers, body, says) in [
        ("", csv, b"id,name\n1,a\n2,\"b\n3,c\n".to_vec(), "quote"),
        ("", csv, b"name,n\na,1\n".to_vec(), "'id'"),
        ("", csv, gzip("id\n1\n"), "Content-Encoding"),
        ("", ("text/csv", "gzip"), cut, "rows are stored"),
        ("?date_order=x", csv, Vec::new(), "dmy"),
    ] {
        let (status, answer) = ingest(&loader, query, headers, body);
        assert!(status == 400 && answer["detail"].as_str().unwrap().contains(says), "{status}: {answer}");
    }
}
