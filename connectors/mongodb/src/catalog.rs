//! The properties of collections.

use crate::connect::{UPDATES_OPTION, malformed};
use crate::rows::id_obstacle;
use crate::server::Server;
use connector_api::{Failure, Result};
use mongodb::Namespace;
use mongodb::bson::spec::ElementType;
use mongodb::bson::{Document, RawDocument, doc};

pub(crate) struct Collection {
    pub namespace: Namespace,
    /// It changes when the name passes to another collection.
    pub uuid: String,
    /// `collection`, `view` or `timeseries`.
    kind: String,
    has_post_images: bool,
}

impl Collection {
    pub async fn list(server: &Server, database: &str, filter: Document) -> Result<Vec<Self>> {
        let entries = server.fetch(database, doc! { "listCollections": 1, "filter": filter }).await?;
        entries.iter().map(|entry| Self::parse(database, entry)).collect()
    }

    /// The inner failure says why it cannot be captured. That is transient, because applications empty a collection by dropping it.
    pub async fn find(server: &Server, table: usize) -> Result<Result<Self>> {
        let namespace = &server.namespaces[table];
        let found = Self::list(server, &namespace.db, doc! { "name": &namespace.coll }).await?.pop();
        let found = found.ok_or_else(|| "the collection does not exist: create it, or correct the source file".to_owned());
        let obstacle = |collection: &Self| collection.obstacle(server).or_else(|| id_obstacle(&server.config.tables[table]));
        let usable = found.and_then(|collection| obstacle(&collection).map_or(Ok(collection), Err));
        Ok(usable.map_err(|text| Failure::transient(text).context(namespace)))
    }

    fn parse(database: &str, entry: &RawDocument) -> Result<Self> {
        let uuid = entry.get_document("info").and_then(|info| info.get_binary("uuid"));
        let images = entry.get_document("options").and_then(|options| options.get_document("changeStreamPreAndPostImages"));
        Ok(Self {
            namespace: Namespace::new(database, entry.get_str("name").map_err(malformed)?),
            uuid: uuid.map(|uuid| hex::encode(uuid.bytes)).unwrap_or_default(),
            kind: entry.get_str("type").map_err(malformed)?.to_owned(),
            has_post_images: images.and_then(|images| images.get_bool("enabled")).unwrap_or(false),
        })
    }

    pub fn is_internal(&self) -> bool {
        is_internal_database(&self.namespace.db) || self.namespace.coll.starts_with("system.")
    }

    /// Why it cannot be captured.
    pub fn obstacle(&self, server: &Server) -> Option<String> {
        if self.kind != "collection" || self.is_internal() {
            return Some("views, time series and system collections have no change stream".into());
        }
        let command = format!("db.runCommand({{collMod: {:?}, changeStreamPreAndPostImages: {{enabled: true}}}})", self.namespace.coll);
        (!self.has_post_images && !server.looks_up_updates)
            .then(|| format!("it has no post-images: run {command}, or set the option {UPDATES_OPTION}=lookup"))
    }

    /// Whether `_id` has several types, other than numeric ones. The index orders by type first, so its two ends tell.
    pub async fn has_mixed_ids(&self, server: &Server) -> Result<bool> {
        Ok(self.first_id_type(server, 1).await? != self.first_id_type(server, -1).await?)
    }

    async fn first_id_type(&self, server: &Server, direction: i32) -> Result<Option<ElementType>> {
        let command = doc! { "find": &self.namespace.coll, "sort": { "_id": direction }, "projection": { "_id": 1 }, "limit": 1 };
        let found = server.fetch(&self.namespace.db, command).await?;
        Ok(found.first().and_then(|document| document.iter_elements().next()?.ok()).map(|id| match id.element_type() {
            ElementType::Int32 | ElementType::Int64 | ElementType::Decimal128 => ElementType::Double,
            other => other,
        }))
    }
}

pub(crate) fn is_internal_database(name: &str) -> bool {
    ["admin", "config", "local"].contains(&name)
}
