//! Every RPC of every role refuses a caller without the cluster certificate. Only health probes are open.

use super::harness::{ADMIN_TOKEN, ANY, Launcher, METRICS_TOKEN, SecureCluster, https, kubeconfig};
use crate::auth::harness::Secured;
use crate::support::tls::Certificates;
use crate::support::tools::lasting_port;
use crate::support::{Finished, Http, serve, wait_for};
use futures::future::BoxFuture;
use protocol::rpc::channel;
use protocol::rpc::net::{Io, Listening, Net, SharedNet, Tcp};
use serde_json::json;
use std::io;
use std::sync::Arc;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tonic::{Code, Status};

const STRICT: &str = "stele-rpc-strict";
/// A method that no role has. A caller that is admitted gets `Unimplemented`.
const UNKNOWN: &str = "/stele.v1.Future/Method";

/// The path of each method that `libs/protocol/build.rs` declares, and one that does not exist yet.
fn methods() -> Vec<String> {
    let quoted = |text: &'static str, n: usize| text.split('"').nth(2 * n + 1).unwrap();
    let services = include_str!("../../../libs/protocol/build.rs").split("= service(").skip(1);
    let paths =
        services.flat_map(|text| text.split(" Rpc(").skip(1).map(move |rpc| format!("/stele.v1.{}/{}", quoted(text, 0), quoted(rpc, 1))));
    let all: Vec<String> = paths.chain([UNKNOWN.to_owned()]).collect();
    assert!(all.len() > 20 && all.iter().any(|path| path == "/stele.v1.Raft/Vote"), "{all:?}");
    all
}

/// Connects with TLS to a server with this name.
#[derive(Debug)]
struct TlsNet(Arc<ClientConfig>, &'static str);

impl Net for TlsNet {
    fn listen(&self, at: std::net::SocketAddr) -> BoxFuture<'_, io::Result<Listening>> {
        Tcp.listen(at)
    }

    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<Io>> {
        let (connector, name) = (TlsConnector::from(self.0.clone()), self.1.try_into().unwrap());
        Box::pin(async move { connector.connect(name, Tcp.dial(address).await?).await.map(Io::new) })
    }
}

fn tls(trusted: &Certificates, alpn: &str, identity: Option<(&Certificates, &str)>) -> SharedNet {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(trusted.path("ca.crt")).unwrap()).unwrap();
    #[expect(deprecated, reason = "see `ring` in docs/design/dependencies.md")]
    let builder = ClientConfig::builder().with_root_certificates(roots);
    let mut config = match identity {
        Some((certs, name)) => {
            let chain = vec![CertificateDer::from_pem_file(certs.path(&format!("{name}.crt"))).unwrap()];
            builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(certs.path(&format!("{name}.key"))).unwrap()).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![alpn.into()];
    Arc::new(TlsNet(Arc::new(config), if alpn == "h2" { "localhost" } else { "stele-cluster" }))
}

fn call(net: &SharedNet, address: &str, path: &str) -> Status {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let mut client = tonic::client::Grpc::new(channel::lazy(net, address).unwrap());
        client.ready().await.unwrap();
        client.unary(tonic::Request::new(()), path.parse().unwrap(), tonic_prost::ProstCodec::<(), ()>::default()).await.unwrap_err()
    })
}

#[track_caller]
fn assert_refuses_all(net: &SharedNet, address: &str) {
    for path in methods() {
        let status = call(net, address, &path);
        assert!(status.code() == Code::Unauthenticated && status.message().contains("cluster certificate"), "{address}{path}: {status:?}");
        assert!(!status.metadata().contains_key("stele-cluster"));
    }
}

fn assert_only_probes_are_open(address: &str) {
    let bare = Http::new(&format!("http://{address}"));
    assert_eq!(bare.try_get("/healthz").unwrap().0, 200);
    wait_for("readiness", || (bare.try_get("/readyz").unwrap().0 == 200).then_some(()));
    for path in ["/metrics", "/v1/tables", "/"] {
        assert!(matches!(bare.try_get(path).unwrap().0, 400 | 401), "{address}{path}");
    }
}

/// Certificates that come close to the cluster's: the connection ends without any response.
fn assert_other_certificates_fail(certs: &Certificates, addresses: &[&String]) {
    let (foreign, misnamed) = (Certificates::create(), Certificates::create());
    for name in ["ca.crt", "ca.key"] {
        misnamed.write(name, &certs.read(name));
    }
    misnamed.renew(&["--cluster-tls-name", "another-service", "--host", "stele-cluster"]);
    for (what, identity) in [
        ("no certificate", None),
        ("another CA", Some((&foreign, "cluster"))),
        ("another name", Some((&misnamed, "cluster"))),
        ("no client authentication", Some((&misnamed, "server"))),
    ] {
        for address in addresses {
            let status = call(&tls(certs, STRICT, identity), address, UNKNOWN);
            assert!(status.metadata().is_empty(), "{what} at {address}: {status:?}");
        }
    }
}

#[test]
fn every_rpc_of_every_role_refuses_a_caller_without_the_cluster_certificate() {
    let cluster = SecureCluster::start(1, 1);
    let (launcher, certs) = (&cluster.launcher, &cluster.launcher.certs);
    let updater = launcher.start("updater", ANY, &["--table", "app.counts", "--watch"]);
    let (api, _api) = serve(axum::Router::new().fallback(|| async { axum::Json(json!({"metadata": {}, "items": []})) }));
    kubeconfig(launcher.dir.path(), api);
    std::fs::write(launcher.dir.path().join("pod"), "{apiVersion: v1, kind: Pod, spec: {containers: [{name: u, image: i}]}}").unwrap();
    let controller = launcher.start("controller", ANY, &["--namespace=a", "--instance=a", "--kubeconfig=kubeconfig", "--pod-template=pod"]);

    let (master, worker) = (&cluster.masters[0].address, &cluster.stage_workers()[0]);
    let roles = [master, &cluster.servers[0].address, &updater.address, &controller.address];
    let all = [&roles[..], &[worker]].concat();
    let member = tls(certs, STRICT, Some((certs, "cluster")));
    for address in &all {
        assert_refuses_all(&Tcp::shared(), address);
        assert_only_probes_are_open(address);
        assert!(call(&member, address, UNKNOWN).metadata().contains_key("stele-rpc-version"), "{address} admits a role");
    }
    assert_other_certificates_fail(certs, &all);
    assert!(call(&tls(certs, "stele-rpc", Some((certs, "cluster"))), master, UNKNOWN).metadata().is_empty(), "a role with an open port");

    let get = |address: &str, token: Option<&str>, path: &str| https(address, &certs.read("ca.crt"), token).try_get(path).unwrap().0;
    for address in roles {
        assert_refuses_all(&tls(certs, "h2", None), address);
        assert_eq!([None, Some("wrong"), Some(METRICS_TOKEN)].map(|token| get(address, token, "/metrics")), [401, 401, 200]);
    }
    assert_only_probes_are_open(&cluster.gateway.address);
    for address in [master, &cluster.gateway.address] {
        assert_eq!([None, Some(METRICS_TOKEN), Some(ADMIN_TOKEN)].map(|token| get(address, token, "/v1/admin/servers")), [401, 401, 200]);
        assert_eq!(get(address, Some(METRICS_TOKEN), "/metrics"), 200);
        Finished::of(cluster.cli().args(["admin", "servers", "--url", &format!("http://{address}")])).fails_with(&["use https://"]);
    }
    Finished::of(cluster.cli().env_remove("STELE_CA_FILE").args(["table", "list"])).fails_with(&["UnknownIssuer", "--ca-file"]);
}

#[test]
fn the_loopback_ports_of_a_single_process_with_authentication_refuse_other_processes() {
    let server = Secured::up();
    for role in ["masters", "servers"] {
        assert_refuses_all(&Tcp::shared(), server.admin().get(&format!("/v1/admin/{role}"))[role][0]["address"].as_str().unwrap());
    }
    // A query worker is another process, which has inherited the certificate.
    assert_eq!(server.admin().number("select count(*) as n from system.runs"), 0);
}

#[test]
fn masters_refuse_callers_while_they_wait_and_then_form_a_cluster() {
    let mut launcher = Launcher::new();
    launcher.masters = (0..3).map(|_| format!("127.0.0.1:{}", lasting_port())).collect();
    (launcher.options, launcher.has_auth) = (launcher.certs.cluster_options(), true);
    let start = |n: usize| launcher.start(&format!("master-new{n}"), &launcher.masters[n], &["--bootstrap=true", "--store=empty"]);
    let url = format!("http://{}", launcher.masters[0]);
    let _masters = std::thread::scope(|scope| {
        let (first, bare) = (scope.spawn(|| start(0)), Http::new(&url));
        assert_eq!(wait_for("the waiting master", || bare.try_get("/readyz").ok()), (503, json!("not ready\n")));
        assert_eq!(bare.try_get("/metrics").unwrap().0, 401);
        assert_refuses_all(&Tcp::shared(), &launcher.masters[0]);
        [first, scope.spawn(|| start(1)), scope.spawn(|| start(2))].map(|thread| thread.join().unwrap())
    });
    let admin = Http::with_token(&url, ADMIN_TOKEN);
    wait_for("three masters", || (admin.try_get("/v1/admin/masters").ok()?.1["masters"].as_array()?.len() == 3).then_some(()));
}
