//! A server accepts calls of adjacent RPC versions only, and a rejected role says why.

use crate::support::{Cluster, Role, stele, wait_for};
use common::grpc_status::was_not_executed;
use protocol::rpc::Json;
use protocol::rpc::master::Command;
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::version::{RPC_VERSION, is_wrong_version};
use std::process::{Child, Stdio};
use tonic::transport::Endpoint;
use tonic::{Response, Status};

const ADVICE: &str = "upgrade one release at a time";

async fn call_as(address: &str, version: u32) -> Result<Response<Json>, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap().user_agent(format!("stele-rpc/{version}")).unwrap();
    let mut client = MasterClient::new(endpoint.connect().await.unwrap());
    client.submit(Json::of(&Command::GetCatalog { version_only: false }).unwrap()).await
}

/// Starts a server that fails every call with `status`, and returns its address.
async fn serve_rejection(status: Status) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let router: axum::Router = axum::Router::new().fallback(move || std::future::ready(status.clone().into_http::<axum::body::Body>()));
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_distant_version_is_rejected_and_the_rejected_role_shows_why() {
    let mut cluster = Cluster::three();
    let master = cluster.address(Role::Master);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    for version in RPC_VERSION - 1..=RPC_VERSION + 1 {
        let response = runtime.block_on(call_as(&master, version)).unwrap();
        assert_eq!(response.metadata().get("stele-rpc-version").unwrap().to_str().unwrap(), RPC_VERSION.to_string());
    }
    let distant = RPC_VERSION + 2;
    let status = runtime.block_on(call_as(&cluster.address(Role::TabletServer), distant)).unwrap_err();
    assert!(is_wrong_version(&status), "{status:?}");
    let status = runtime.block_on(call_as(&master, distant)).unwrap_err();
    assert!(is_wrong_version(&status) && was_not_executed(&status), "{status:?}");
    for words in [format!("version {distant} "), format!("version {RPC_VERSION},"), ADVICE.to_owned()] {
        assert!(status.message().contains(&words), "{status:?}");
    }

    // To these roles, the mock is a master of a distant release.
    let (mock, dir) = (runtime.block_on(serve_rejection(status)), cluster.dir());
    for role in ["gateway", "tabletserver"] {
        let (mut command, log) = (stele(), dir.join(format!("rejected-{role}.log")));
        command.args([role, "--listen", "127.0.0.1:0", "--masters", mock.as_str()]);
        if role == "tabletserver" {
            command.arg("--data-dir").arg(dir.join("rejected")).arg("--store").arg(dir.join("bucket"));
        }
        let mut process = KillOnDrop(command.stdout(Stdio::null()).stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap());
        assert_eq!(wait_for("the rejected role to end", || process.0.try_wait().unwrap()).code(), Some(1));
        let logged = std::fs::read_to_string(&log).unwrap();
        assert!(logged.lines().any(|line| line.starts_with("error: ") && line.contains(ADVICE)), "{role}: {logged}");
    }
}
