//! Every role serves `/metrics`, and no request adds series without bound.

use super::{KEY, client, create_table_with_a_row, row_path};
use crate::support::{Cluster, Http, Role, wait_for};
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use reqwest::Method;
use std::collections::{BTreeMap, BTreeSet};

/// The value of each series, by its name and labels.
fn scrape(http: &Http) -> BTreeMap<String, f64> {
    let (status, text) = http.request(Method::GET, "/metrics", "*/*", None).unwrap();
    assert!(status == 200 && text.ends_with("# EOF\n") && !text.contains(KEY), "{status}: {text}");
    let mut series = BTreeMap::new();
    for (name, value) in text.lines().filter(|line| !line.starts_with('#')).map(|line| line.rsplit_once(' ').unwrap()) {
        assert!(series.insert(name.to_owned(), value.parse::<f64>().unwrap()).is_none(), "{name} is repeated");
    }
    series
}

/// Waits until each of `names` has a value above 0.
fn wait_for_positive(http: &Http, names: &[&str]) {
    for name in names {
        wait_for(name, || scrape(http).get(*name).copied().filter(|value| *value > 0.0));
    }
}

#[test]
fn each_role_reports_its_process_and_its_requests() {
    let mut cluster = Cluster::three();
    let [master, server, gateway] = [Role::Master, Role::TabletServer, Role::Gateway].map(|role| client(&cluster.address(role)));
    create_table_with_a_row(&gateway);
    gateway.get(&row_path());

    for (role, http) in [("master", &master), ("tabletserver", &server), ("gateway", &gateway)] {
        let build_info = format!("stele_build_info{{role=\"{role}\",version=\"{}\"}}", env!("CARGO_PKG_VERSION"));
        wait_for_positive(http, &[build_info.as_str(), "process_cpu_seconds_total", "process_resident_memory_bytes"]);
        wait_for_positive(http, &["process_open_fds", "process_max_fds", "process_start_time_seconds"]);
    }
    wait_for_positive(
        &master,
        &[r#"stele_rpc_requests_total{method="Submit",code="ok"}"#, r#"stele_rpc_requests_total{method="Heartbeat",code="ok"}"#],
    );
    assert!(!scrape(&master).contains_key(r#"stele_rpc_request_duration_seconds_count{method="Heartbeat"}"#));
    wait_for_positive(
        &server,
        &[
            r#"stele_rpc_requests_total{method="Write",code="ok"}"#,
            r#"stele_rpc_request_duration_seconds_count{method="Read"}"#,
            r#"stele_object_requests_total{operation="put",outcome="ok"}"#,
            r#"stele_object_request_duration_seconds_sum{operation="put"}"#,
            r#"stele_object_bytes_total{direction="written"}"#,
        ],
    );
    wait_for_positive(
        &gateway,
        &[
            r#"stele_http_requests_total{route="/v1/tables/{table}/row",method="GET",status="200"}"#,
            r#"stele_http_requests_total{route="/v1/tables",method="POST",status="201"}"#,
            r#"stele_http_request_duration_seconds_count{route="/v1/sql",method="POST"}"#,
            "stele_gateway_ready",
            "stele_write_buffer_limit_bytes",
        ],
    );
    for idle in ["stele_http_requests_in_flight", "stele_write_buffer_bytes"] {
        wait_for(idle, || (scrape(&gateway)[idle] == 0.0).then_some(()));
    }

    cluster.kill(Role::Master);
    cluster.kill(Role::TabletServer);
    wait_for("an unready gateway", || (scrape(&gateway)["stele_gateway_ready"] == 0.0).then_some(()));
}

#[test]
fn up_counts_its_in_process_calls_and_random_requests_add_no_series() {
    let cluster = Cluster::up();
    let http = cluster.http();
    create_table_with_a_row(&http);
    http.get(&row_path());
    wait_for_positive(
        &http,
        &[r#"stele_rpc_requests_total{method="Write",code="ok"}"#, r#"stele_rpc_requests_total{method="Read",code="ok"}"#],
    );

    let mut random = StdRng::seed_from_u64(1);
    let mut send = |count: usize| {
        for index in 0..count {
            let length = random.random_range(8..20);
            let word = Alphanumeric.sample_string(&mut random, length);
            let (method, path) = match index % 4 {
                0 => ("GET", format!("/{word}")),
                1 => (word.as_str(), format!("/v1/{word}/{word}")),
                2 => (word.as_str(), format!("/v1/tables/{word}")),
                _ => ("POST", format!("/google.bigtable.v2.Bigtable/{word}")),
            };
            http.request(Method::from_bytes(method.as_bytes()).unwrap(), &path, "*/*", None).unwrap();
        }
    };
    let series = || scrape(&http).into_keys().filter(|name| name.starts_with("stele_http_")).collect::<BTreeSet<_>>();
    // Each kind of request has a series of its own.
    send(4);
    let before = series();
    send(1_000);
    assert_eq!(series(), before);
    assert_eq!(scrape(&http)[r#"stele_http_requests_total{route="other",method="other",status="404"}"#], 502.0);
}
