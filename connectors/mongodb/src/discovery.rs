//! Discovery: proposes a key and columns for each collection, from a sample of its documents.

use crate::catalog::{Collection, is_internal_database};
use crate::checks::server_obstacle;
use crate::connect::failure;
use crate::extended_json::write_document;
use crate::rows::{ID, ID_JSON};
use crate::server::{Server, documents};
use common::value::ValueType;
use connector_api::{DOCUMENT_COLUMN, DiscoveredTable, Failure, Result, document};
use futures::TryStreamExt;
use mongodb::Namespace;
use mongodb::bson::doc;

const SAMPLE_DOCUMENTS: i32 = 1000;
/// The size at which no further batch of the sample is read.
const SAMPLE_BYTES: usize = 16 << 20;

pub(crate) async fn run(server: &Server) -> Result<Vec<DiscoveredTable>> {
    if let Some(obstacle) = server_obstacle(server) {
        return Err(Failure::transient(obstacle));
    }
    let databases = match server.config.connection.address.database.as_str() {
        "" => server.client.list_database_names().await.map_err(failure)?,
        name => vec![name.to_owned()],
    };
    let mut tables = Vec::new();
    for database in databases.iter().filter(|name| !is_internal_database(name)) {
        for collection in Collection::list(server, database, doc! {}).await?.iter().filter(|collection| !collection.is_internal()) {
            let proposal = propose(server, collection).await;
            let table = proposal.unwrap_or_else(|failure| DiscoveredTable { obstacle: Some(failure.message), ..Default::default() });
            tables.push(DiscoveredTable { name: collection.namespace.to_string(), ..table });
        }
    }
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(tables)
}

async fn propose(server: &Server, collection: &Collection) -> Result<DiscoveredTable> {
    if let Some(obstacle) = collection.obstacle(server) {
        return Err(Failure::incompatible(obstacle));
    }
    let has_mixed_ids = collection.has_mixed_ids(server).await?;
    let mut columns = document::infer(sample(server, &collection.namespace).await?.iter().map(String::as_str));
    let (key, key_type) = match columns.iter().find(|(path, _)| path == ID) {
        _ if has_mixed_ids => (ID_JSON, ValueType::String),
        Some((_, ty @ (ValueType::Int64 | ValueType::Uuid | ValueType::Bytes))) => (ID, *ty),
        _ => (ID, ValueType::String),
    };
    columns.retain(|(path, _)| !matches!(path.split('.').next(), Some(ID | ID_JSON | DOCUMENT_COLUMN)));
    // The order of a sample is random.
    columns.sort_by(|a, b| a.0.cmp(&b.0));
    columns.insert(0, (key.into(), key_type));
    columns.push((DOCUMENT_COLUMN.into(), ValueType::Json));
    Ok(DiscoveredTable { key: vec![key.into()], columns, ..Default::default() })
}

async fn sample(server: &Server, Namespace { db, coll }: &Namespace) -> Result<Vec<String>> {
    let command = doc! { "aggregate": coll, "pipeline": [{ "$sample": { "size": SAMPLE_DOCUMENTS } }], "allowDiskUse": true, "cursor": {} };
    let (mut cursor, mut texts) = (server.cursor(db, command, None).await?, Vec::new());
    while texts.iter().map(String::len).sum::<usize>() < SAMPLE_BYTES {
        let Some(batch) = cursor.try_next().await.map_err(failure)? else { break };
        for document in documents(&batch)? {
            let mut json = String::new();
            texts.extend(write_document(document, None, 0, &mut json).map(|()| json));
        }
    }
    Ok(texts)
}
