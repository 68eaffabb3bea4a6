//! Rate, concurrency and memory quotas of principals and tables.

use super::harness::{ADMIN_TOKEN, Secured, status};
use super::shop::{self, USER_ROW};
use crate::support::{Finished, Http, wait_for};
use serde_json::json;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

fn start() -> (Secured, String, Http) {
    let cluster = Secured::up();
    shop::apply(&cluster.admin());
    let (ann, bob) = (cluster.token("ann", &["clerk"]), cluster.http(&cluster.token("bob", &["clerk"])));
    (cluster, ann, bob)
}

fn quota(cluster: &Secured, arguments: &str) -> Finished {
    Finished::of(cluster.stele(ADMIN_TOKEN, &["auth", "quota"]).args(arguments.split(' ')))
}

/// Begins a query of `shop.users` with a huge result, and reads only its status.
fn stalled_query(cluster: &Secured, token: &str) -> TcpStream {
    let body = json!({ "query": "select repeat(city, 100), n from shop.users, generate_series(1, 1000000000) s(n)" }).to_string();
    let (mut stream, mut line) = (TcpStream::connect(cluster.url().trim_start_matches("http://")).unwrap(), String::new());
    let head = format!("POST /v1/sql HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\ncontent-length: {}", body.len());
    write!(stream, "{head}\r\n\r\n{body}").unwrap();
    BufReader::new(&stream).read_line(&mut line).unwrap();
    assert!(line.contains("200"), "{line}");
    stream
}

#[test]
fn rate_quotas_answer_429_and_spare_other_principals() {
    let (cluster, token, bob) = start();
    let ann = cluster.http(&token);
    quota(&cluster, "set principal * --rate 1").ok();
    quota(&cluster, "set principal bob --rate 100000").ok();
    let (_, problem) = wait_for("a rejection", || ann.try_get(USER_ROW).ok().filter(|(status, _)| *status == 429));
    assert!(problem["detail"].as_str().unwrap().contains("principal 'ann'") && problem["retry_after"].as_f64().unwrap() <= 1.0);
    assert!((0..20).all(|_| status(&bob, USER_ROW) == 200));
    wait_for("the bucket to refill", || (status(&ann, USER_ROW) == 200).then_some(()));
    let file = cluster.dir().join("users.csv");
    std::fs::write(&file, "id,city\n2,Lima\n").unwrap();
    Finished::of(cluster.stele(&token, &["ingest", "shop.users"]).arg(file)).ok();
    assert_eq!(status(&bob, "/v1/tables/shop.users/row?id=2"), 200);
    quota(&cluster, "remove principal *").ok();

    quota(&cluster, "set table shop.notes --rate 1").ok();
    let rejected = wait_for("a rejection", || shop::bigtable_delete(&cluster.url(), &token, "shop.notes").err());
    assert!(rejected.message().contains("table 'shop.notes' has reached its quota"), "{rejected}");
    assert!((0..20).all(|_| status(&ann, USER_ROW) == 200));
    let metrics = cluster.admin().try_get("/metrics").unwrap().1;
    assert!(metrics.as_str().unwrap().contains(r#"stele_quota_rejections_total{scope="table",limit="rate"} 1"#));

    quota(&cluster, "set table shop.nothing --rate 1").fails_with(&["shop.nothing"]);
    quota(&cluster, "set principal ann --rate 0").fails_with(&["at least 1"]);
    quota(&cluster, "set principal ann --memory 1MiB").fails_with(&["memory_bytes is 1048576"]);
    let listed = quota(&cluster, "list").ok();
    assert!(listed.contains("shop.notes") && !listed.contains("ann"), "{listed}");
}

#[test]
fn a_streamed_query_holds_its_concurrency_slot_until_it_ends() {
    let (cluster, token, bob) = start();
    let ann = cluster.http(&token);
    quota(&cluster, "set principal ann --concurrency 1").ok();
    let running = stalled_query(&cluster, &token);
    assert_eq!([&ann, &bob].map(|http| status(http, USER_ROW)), [429, 200]);
    drop(running);
    wait_for("a free slot", || (status(&ann, USER_ROW) == 200).then_some(()));

    quota(&cluster, "set table shop.users --concurrency 1").ok();
    let running = stalled_query(&cluster, &token);
    assert_eq!([status(&bob, USER_ROW), bob.ingest("shop.users", r#"{"id": 2}"#).unwrap().0], [429, 429]);
    for query in ["select city from shop.users where id = 1", "select (select count(*) from shop.users)"] {
        assert!(bob.try_sql(query).unwrap_err().starts_with("429"), "{query}");
    }
    assert_eq!(bob.number("select count(*) from shop.notes"), 0);
    assert_eq!(status(&cluster.http(&cluster.token("outsider", &[])), USER_ROW), 403);
    drop(running);
    wait_for("a free slot", || bob.try_sql("select count(*) from shop.users").ok());
}

#[test]
fn memory_quotas_stop_only_the_queries_of_their_holder() {
    let (cluster, token, bob) = start();
    let ann = cluster.http(&token);
    let hungry = "select cardinality(array_agg(repeat(city, 250) || n)) from shop.users, generate_series(1, 150000) s(n)";
    quota(&cluster, "set principal ann --memory 96MiB").ok();
    assert_eq!(bob.number(hungry), 150_000);
    assert_eq!(ann.number("select count(*) from shop.users"), 1);
    let refusal = ann.try_sql(hungry).unwrap_err();
    assert!(refusal.starts_with("429"), "{refusal}");
    quota(&cluster, "set table shop.users --memory 96MiB").ok();
    assert!(bob.try_sql(hungry).unwrap_err().starts_with("429"));
}
