//! Policies in a cluster with stage workers.

use super::shop::{Files, load, orders, rows};
use crate::auth::harness::{ADMIN_TOKEN, issue};
use crate::support::tls::Certificates;
use crate::support::{Finished, Http, Running, cpu, stage_workers, stele, wait_for};
use serde_json::json;

#[test]
fn a_query_that_is_forced_into_stages_keeps_its_policy() {
    cpu::normal();
    let (dir, certificates) = (tempfile::tempdir().unwrap(), Certificates::create());
    std::fs::write(dir.path().join("token"), ADMIN_TOKEN).unwrap();
    let start = |role: &str, options: &[&str]| {
        let mut command = stele();
        command.current_dir(&dir).args([role, "--listen=127.0.0.1:0"]).args(options).args(certificates.cluster_options());
        Running::start(&mut command, &dir.path().join(format!("{role}.log")))
    };
    let store = format!("--store={}", dir.path().join("bucket").display());
    Finished::of(stele().current_dir(&dir).args(["master", "init", "--data-dir=master", &store])).ok();
    let master = start("master", &["--data-dir=master", &store, "--admin-token-file=token"]);
    let _server = start("tabletserver", &["--data-dir=server", &store, "--masters", &master.address]);
    let gateway = start("gateway", &["--masters", &master.address, "--admin-token-file=token"]);
    let url = format!("http://{}", gateway.address);
    let admin = Http::with_token(&url, ADMIN_TOKEN);
    wait_for("system.audit", || admin.try_sql("select count(*) from system.audit").ok());
    Files::example().without("derived/").with("sources/open.yaml", "name: shop.open\nkey: [id: int64]").apply(&admin);
    load(&admin, "shop.orders", orders());
    load(&admin, "shop.open", (1..=6).map(|id| json!({ "id": id })));
    stage_workers::wait_until_listed(&admin, 1);

    let analyst = Http::with_token(&url, &issue(&admin, "ann", &["eu_analyst"]));
    let sql = "select count(*), max(card), max(margin) from shop.open join shop.orders using (id)";
    assert_eq!(rows(&analyst, &format!("/*+ tasks(3) */ {sql}")), json!([[3, "****0005", null]]));
    let is_staged = |http: &Http, sql: &str| rows(http, &format!("/*+ tasks(3) */ explain {sql}")).to_string().contains("Coordinator");
    assert!(is_staged(&admin, sql) && is_staged(&analyst, "select sum(id) from shop.open"));
    assert!(!is_staged(&analyst, sql));
}
