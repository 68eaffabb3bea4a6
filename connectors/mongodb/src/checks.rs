//! Setup checks: the kind of deployment, the user's rights, and each collection.

use crate::catalog::Collection;
use crate::change_stream::ChangeStream;
use crate::connect::UPDATES_OPTION;
use crate::rows::{ID_JSON, has_json_key};
use crate::server::Server;
use connector_api::{Finding, Result};

/// The wire version of MongoDB 6.0.
const POST_IMAGE_WIRE_VERSION: i32 = 17;

pub(crate) async fn run(server: &Server) -> Result<Vec<Finding>> {
    if let Some(obstacle) = server_obstacle(server) {
        return Ok(vec![Finding::Error(obstacle.into())]);
    }
    let mut findings = Vec::new();
    for (table, namespace) in server.namespaces.iter().enumerate() {
        let finding = check_collection(server, table).await;
        findings.extend(finding.unwrap_or_else(|failure| Some(Finding::Table(table, failure.context(namespace).message))));
    }
    if let Err(failure) = ChangeStream::open(server, None).await {
        findings.push(Finding::Error(format!("cannot open a change stream (over several databases, it needs readAnyDatabase): {failure}")));
    }
    if server.looks_up_updates {
        findings.push(Finding::Warning(format!("with {UPDATES_OPTION}=lookup, readers can see part of a transaction")));
    }
    if server.is_sharded() {
        let wait = server.transaction_wait.as_secs();
        findings.push(Finding::Warning(format!("readers can see part of a transaction that several shards commit over {wait} s apart")));
    }
    Ok(findings)
}

pub(crate) fn server_obstacle(server: &Server) -> Option<&'static str> {
    if !server.is_sharded() && !server.hello.contains_key("setName") {
        Some("change streams need a replica set: start mongod with --replSet, and run rs.initiate()")
    } else if !server.hello.get_bool("isWritablePrimary").unwrap_or(false) {
        Some("the server is not the primary: name the primary in the url, or remove directConnection")
    } else if !server.looks_up_updates && server.hello.get_i32("maxWireVersion").unwrap_or(0) < POST_IMAGE_WIRE_VERSION {
        Some("post-images need MongoDB 6.0: upgrade the server, or set the option updates=lookup")
    } else {
        None
    }
}

async fn check_collection(server: &Server, table: usize) -> Result<Option<Finding>> {
    let namespace = &server.namespaces[table];
    if server.namespaces[..table].contains(namespace) {
        return Ok(Some(Finding::Table(table, format!("{namespace} is in the source file twice: remove one entry"))));
    }
    let collection = match Collection::find(server, table).await? {
        Ok(collection) => collection,
        Err(obstacle) => return Ok(Some(Finding::Table(table, obstacle.message))),
    };
    let can_collide = collection.has_mixed_ids(server).await? && !has_json_key(&server.config.tables[table]);
    let warning = format!("{namespace}: _id has several types, and ids such as 1 and \"1\" would share a row: take the key from {ID_JSON}");
    Ok(can_collide.then_some(Finding::Warning(warning)))
}
