//! Replaces `promql_version: 2` in the specs of metrics tables. Releases 0.3.0 and 0.4.0 accepted it.
//!
//! Queries give the results of Prometheus 3 either way, but the masters refuse a change of a table whose spec has another version.

use super::Migration;
use cluster_client::Cluster;
use common::Result;
use common::schema::PROMQL_VERSION;
use protocol::catalog::Catalog;
use protocol::rpc::master::{Command, TableAdminCommand, TableAlteration};

pub(super) const MIGRATION: Migration =
    Migration { name: "PromQL version", is_needed: |catalog| alterations(catalog).next().is_some(), run: |cluster| Box::pin(run(cluster)) };

fn alterations(catalog: &Catalog) -> impl Iterator<Item = TableAlteration> {
    catalog.tables.iter().filter_map(|table| {
        table.spec.metrics.as_ref()?.promql_version.filter(|version| *version != PROMQL_VERSION)?;
        let mut spec = table.spec.clone();
        spec.metrics.as_mut()?.promql_version = Some(PROMQL_VERSION);
        Some(TableAlteration { base: (table.id, table.schema_version), dropped_families: Vec::new(), spec, protected: None })
    })
}

async fn run(cluster: &Cluster) -> Result<()> {
    let alterations: Vec<_> = alterations(&cluster.catalog()).collect();
    let mut outcome = Ok(());
    for alteration in alterations {
        outcome = outcome.and(cluster.submit(Command::TableAdmin { action: TableAdminCommand::Alter(alteration.into()) }).await.map(drop));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::schema::{Table, TableKind};
    use serde_json::json;

    #[test]
    fn a_table_of_version_2_opens_and_gets_version_3() {
        let mut catalog = Catalog::default();
        for (id, metrics) in (1..).zip([json!({}), json!({"promql_version": 2}), json!({"promql_version": 3})]) {
            let spec = serde_json::from_value(json!({"name": format!("a.t{id}"), "metrics": metrics})).unwrap();
            catalog.tables.insert(Table::create(TableId(id), TableKind::Raw, spec).unwrap().into());
        }
        let [alteration] = &alterations(&catalog).collect::<Vec<_>>()[..] else { panic!("one table has version 2") };
        assert!(catalog.table("a.t2").unwrap().spec.check().unwrap_err().message.contains("remove the key, or write 3"));
        assert_eq!((alteration.spec.name.as_str(), alteration.spec.check()), ("a.t2", Ok(())));
    }
}
