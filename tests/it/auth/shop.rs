//! A small project with a tagged column, a hidden table and the role `clerk`.

use crate::support::Http;
use crate::support::tools::block_on;
use bigtable_frontend::v2::mutation::{DeleteFromRow, Mutation as Change};
use bigtable_frontend::v2::{self, MutateRowRequest, bigtable_client::BigtableClient};
use serde_json::json;

const ROLES: &str = "
roles:
  clerk:
    members: ['group:clerks']
    grants: [{on: 'shop.*', rights: [read, write]}]
    masks: {personal: clear}
";

pub const USER_ROW: &str = "/v1/tables/shop.users/row?id=1";

pub fn apply(admin: &Http) {
    let files = json!({
        "access/roles.yaml": ROLES,
        "sources/users.yaml": "name: shop.users\nkey: [{id: int64}]\ncolumns: {city: string, email: {type: string, tags: [personal]}}",
        "sources/notes.yaml": "name: shop.notes\nkey: [{id: int64}]\ncolumns: {text: string}",
        "sources/hidden.yaml": "name: shoq.wages\nkey: [{id: int64}]\ncolumns: {cents: int64}",
    });
    let (status, answer) = admin.post("/v1/derived/apply", &json!({ "files": files })).unwrap();
    assert_eq!(status, 200, "{answer}");
    assert_eq!(admin.ingest("shop.users", r#"{"id": 1, "city": "Oslo", "email": "marker@example.com"}"#).unwrap().0, 200);
}

/// Deletes a row through the Bigtable API.
pub fn bigtable_delete(url: &str, token: &str, table: &str) -> Result<(), tonic::Status> {
    let mut request = tonic::Request::new(MutateRowRequest {
        table_name: format!("projects/p/instances/i/tables/{table}"),
        row_key: vec![0; 8].into(),
        mutations: vec![v2::Mutation { mutation: Some(Change::DeleteFromRow(DeleteFromRow {})) }],
        ..MutateRowRequest::default()
    });
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    block_on(async {
        let channel = tonic::transport::Endpoint::new(url.to_owned()).unwrap().connect_lazy();
        BigtableClient::new(channel).mutate_row(request).await.map(drop)
    })
}
