//! Gateways and masters serve the console's files. Masters also serve the control-plane routes, without gateways or a quorum.

use crate::support::tools::lasting_address;
use crate::support::{Cluster, DEADLINE, Finished, Http, Many, Running, stele, wait_for};
use reqwest::header::HeaderMap;
use reqwest::{Client, Method, redirect};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const ANY: &str = "127.0.0.1:0";

struct Answer {
    status: u16,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Answer {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Fails the test unless this is a problem document with this status that contains `text`.
    #[track_caller]
    fn is_problem(&self, status: u16, text: &str) {
        assert!(self.status == status && self.text().contains(text), "{}: {}", self.status, self.text());
        assert_eq!(self.headers["content-type"], "application/problem+json");
    }
}

/// A client of one process that follows no redirects.
struct Browser {
    address: String,
    client: Client,
    runtime: tokio::runtime::Runtime,
}

impl Browser {
    fn new(address: &str) -> Self {
        Self::with(address, Client::builder())
    }

    fn with(address: &str, client: reqwest::ClientBuilder) -> Self {
        // The runtime runs only during a request, so it would not notice that a pooled connection has closed.
        let client = client.redirect(redirect::Policy::none()).pool_max_idle_per_host(0).timeout(DEADLINE).build().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Self { address: address.to_owned(), client, runtime }
    }

    /// Sends `METHOD /path` without a body.
    fn call(&self, target: &str, headers: &[(&str, &str)]) -> Answer {
        let (method, path) = target.split_once(' ').unwrap();
        let request = self.client.request(method.parse::<Method>().unwrap(), format!("http://{}{path}", self.address));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        self.runtime.block_on(async {
            let response = request.send().await.unwrap();
            let (status, headers) = (response.status().as_u16(), response.headers().clone());
            Answer { status, headers, body: response.bytes().await.unwrap().to_vec() }
        })
    }
}

fn http(process: &Running) -> Http {
    Http::new(&format!("http://{}", process.address))
}

/// A single master with no other roles, once it has the cluster's state.
fn lone_master(dir: &Path, configure: impl FnOnce(&mut Command)) -> Running {
    let command = |verb: &[&str]| {
        let mut command = stele();
        command.arg("master").args(verb).arg("--data-dir").arg(dir.join("master")).arg("--store").arg(dir.join("bucket"));
        command
    };
    Finished::of(&mut command(&["init"])).ok();
    let mut run = command(&["--listen", ANY]);
    configure(&mut run);
    let master = Running::start(&mut run, &dir.join("master.log"));
    let browser = Browser::new(&master.address);
    wait_for("the master's state", || (browser.call("GET /v1/tables", &[]).status == 200).then_some(()));
    master
}

/// Three voting masters and one tablet server, with the table `raw.t` and no gateway. The leader is `masters[0]`.
fn without_gateway() -> Many {
    let mut cluster = Many::start(3, 1);
    let gateway = cluster.http();
    let spec = json!({ "name": "raw.t", "key": [{ "k": "int64" }], "columns": { "v": "string" } });
    assert_eq!(gateway.post("/v1/tables", &spec).unwrap().0, 201);
    let leader = wait_for("three voters", || {
        let (_, listed) = gateway.try_get("/v1/admin/masters").ok()?;
        let masters = listed["masters"].as_array()?;
        let leader = masters.iter().find(|master| master["leads"] == true)?;
        (masters.iter().filter(|master| master["votes"] == true).count() == 3).then(|| leader["address"].as_str().unwrap().to_owned())
    });
    cluster.masters.sort_by_key(|master| master.address != leader);
    cluster.gateway.kill();
    for master in cluster.masters.iter().map(http) {
        wait_for("the table on each master", || master.try_get("/v1/tables/raw.t").ok().filter(|(status, _)| *status == 200));
    }
    cluster
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
    let paths = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.')).map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn assert_serves_the_console(browser: &Browser) {
    for target in ["GET /", "GET /console"] {
        let redirect = browser.call(target, &[]);
        assert!(redirect.status == 307 && redirect.headers["location"] == "console/", "{target}");
    }
    let page = browser.call("GET /console/", &[]);
    assert!(page.status == 200 && page.text().contains(r#"<link rel="modulepreload" href="lib/"#), "{}", page.text());
    assert_eq!(page.headers["content-type"], "text/html; charset=utf-8");
    assert_eq!(browser.call("GET /console/", &[("if-none-match", page.headers["etag"].to_str().unwrap())]).status, 304);
    let head = browser.call("HEAD /console/", &[]);
    assert!(head.status == 200 && head.headers["etag"] == page.headers["etag"]);
    let assets = Path::new(env!("CARGO_MANIFEST_DIR")).join("../console/assets");
    for file in files_below(&assets) {
        let path = file.strip_prefix(&assets).unwrap().to_str().unwrap();
        let answer = browser.call(&format!("GET /console/{path}"), &[]);
        assert!(answer.status == 200 && (path == "index.html" || answer.body == std::fs::read(&file).unwrap()), "{path}");
        assert!(answer.headers["content-security-policy"].to_str().unwrap().starts_with("default-src 'none';"), "{path}");
    }
    browser.call("GET /console/missing.js", &[]).is_problem(404, "no such file");
}

#[test]
fn up_serves_every_asset_and_counts_them_under_one_route() {
    let cluster = Cluster::up();
    let browser = Browser::new(cluster.url().trim_start_matches("http://"));
    assert_serves_the_console(&browser);
    assert_eq!(cluster.http().get("/v1/admin/process")["role"], "gateway");
    let metrics = browser.call("GET /metrics", &[]).text();
    assert!(metrics.contains(r#"route="/console/{*path}""#) && !metrics.contains("missing.js"), "{metrics}");
}

#[test]
fn a_master_serves_every_asset_and_keeps_its_probes_and_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let mut master = lone_master(dir.path(), |_| {});
    let browser = Browser::new(&master.address);
    assert_serves_the_console(&browser);
    assert_eq!(Browser::with(&master.address, Client::builder().http2_prior_knowledge()).call("GET /v1/admin/masters", &[]).status, 200);
    let health = browser.call("GET /healthz", &[("host", "balancer.example")]);
    assert_eq!(health.text(), "ok\n");
    let process = http(&master).get("/v1/admin/process");
    assert!(process["role"] == "master" && process["cluster"] == health.headers["stele-cluster"].to_str().unwrap(), "{process}");
    let metrics = browser.call("GET /metrics", &[("host", "balancer.example")]);
    assert_eq!(metrics.status, 200);
    for family in ["stele_http_", "stele_gateway_ready", "stele_write_buffer"] {
        assert!(!metrics.text().contains(family), "{family}");
    }
    master.end();
}

#[test]
fn a_master_refers_data_routes_to_gateways() {
    let dir = tempfile::tempdir().unwrap();
    let master = lone_master(dir.path(), |_| {});
    let browser = Browser::new(&master.address);
    for target in ["POST /v1/sql", "GET /v1/tables/system.runs/rows?limit=1", "POST /v1/tables", "DELETE /v1/tables/raw.t"] {
        browser.call(target, &[]).is_problem(421, "only gateways serve");
    }
    browser.call("GET /nowhere", &[]).is_problem(404, "/docs");
    browser.call("PATCH /v1/admin/servers", &[]).is_problem(405, "method");
    browser.call("GET /v1/admin/servers?bogus=1", &[]).is_problem(400, "bogus");
    browser.call("POST /stele.v1.Master/Submit", &[("content-type", "application/grpc")]).is_problem(404, "/docs");
    let api = http(&master).get("/openapi.json");
    assert!(api["paths"]["/v1/admin/servers"].is_object() && api["paths"]["/v1/sql"].is_null());
    assert_eq!(browser.call("GET /docs/", &[]).status, 200);
}

#[test]
fn a_master_rejects_cross_origin_writes_and_unknown_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let master = lone_master(dir.path(), |command| {
        command.env("STELE_ALLOWED_HOSTS", "proxy.example");
    });
    let browser = Browser::new(&master.address);
    let write = "PUT /v1/admin/tables/no.such/protection";
    browser.call(write, &[("origin", "http://other.example")]).is_problem(403, "cross-origin");
    browser.call(write, &[("sec-fetch-site", "cross-site")]).is_problem(403, "cross-origin");
    for origin in [format!("http://{}", master.address), "https://proxy.example".to_owned()] {
        browser.call(write, &[("origin", origin.as_str())]).is_problem(404, "no.such");
    }
    for target in ["GET /console/", "GET /v1/tables"] {
        browser.call(target, &[("host", "other.example")]).is_problem(403, "allowed_hosts");
        assert_eq!(browser.call(target, &[("host", "proxy.example")]).status, 200);
    }
}

#[test]
fn the_leader_and_a_follower_administer_a_cluster_without_gateways() {
    let cluster = without_gateway();
    for (n, process) in cluster.masters[..2].iter().enumerate() {
        let (master, browser) = (http(process), Browser::new(&process.address));
        let snapshot = format!("by-master-{n}");
        let (status, answer) = master.post("/v1/admin/snapshots", &json!({ "table": "raw.t", "name": snapshot })).unwrap();
        assert_eq!(status, 202, "{answer}");
        wait_for("the snapshot", || {
            let procedures = master.get("/v1/admin/procedures");
            let is_running = |procedure: &Value| procedure["ended_at"].is_null();
            (!procedures["procedures"].as_array().unwrap().iter().any(is_running)).then_some(())
        });
        assert!(master.get("/v1/admin/snapshots").to_string().contains(&snapshot));

        // The master's own catalog shows the effect of a command by the time it answers.
        for (method, protected) in [("PUT", true), ("DELETE", false)] {
            assert_eq!(browser.call(&format!("{method} /v1/admin/tables/raw.t/protection"), &[]).status, 204);
            assert_eq!(master.get("/v1/admin/tables/raw.t")["protected"], protected);
        }
    }
    for process in &cluster.masters[..2] {
        let (master, browser) = (http(process), Browser::new(&process.address));
        let server = || master.get("/v1/admin/servers")["servers"][0].clone();
        for (method, draining) in [("PUT", true), ("DELETE", false)] {
            let answer = browser.call(&format!("{method} /v1/admin/servers/{}/drain", server()["id"]), &[]);
            assert_eq!(answer.status, 204, "{}", answer.text());
            assert_eq!(server()["draining"], draining);
        }
    }
}

#[test]
fn a_master_without_a_quorum_serves_what_it_knows_and_commits_nothing() {
    for survivor in [0, 1] {
        let mut cluster = without_gateway();
        for n in (0..3).filter(|n| *n != survivor) {
            cluster.masters[n].kill();
        }
        let browser = Browser::new(&cluster.masters[survivor].address);
        for path in ["/console/", "/v1/admin/process", "/v1/tables/raw.t", "/v1/cluster", "/v1/environments"] {
            assert_eq!(browser.call(&format!("GET {path}"), &[]).status, 200, "{path}");
        }
        for target in ["GET /v1/admin/servers", "PUT /v1/admin/tables/raw.t/protection"] {
            let answer = browser.call(target, &[]);
            answer.is_problem(503, "no leader with a quorum");
            assert!(!answer.text().contains("may still take effect"), "{}", answer.text());
        }
    }
}

/// Kills its process when dropped.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn up(dir: &Path, listen: &str, stdout: Stdio) -> Killed {
    Killed(stele().args(["up", "--listen", listen, "--dir"]).arg(dir).stdout(stdout).spawn().unwrap())
}

#[test]
fn up_prints_the_console_url_and_survives_a_closed_stdout() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = up(&dir.path().join("first"), ANY, Stdio::piped());
    let lines: Vec<String> = BufReader::new(first.0.stdout.take().unwrap()).lines().take(5).map(Result::unwrap).collect();
    let address = lines[0].strip_prefix("listening on ").unwrap();
    assert_eq!(lines[4], format!("  console  http://{address}/console/"));
    drop(first);

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let address = lasting_address();
    let mut second = up(&dir.path().join("second"), &address, writer.into());
    let http = Http::new(&format!("http://{address}"));
    wait_for("an answer to SQL", || {
        assert!(second.0.try_wait().unwrap().is_none(), "`stele up` has exited");
        http.try_sql("select count(*) as n from system.runs").ok()
    });
}
