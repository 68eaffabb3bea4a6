//! Names, creates and drops tables, with the rights, the audit events and the attribution that REST has for these.

use crate::call::Call;
use access_policy::Right;
use common::schema::{Origin, TableSpec, check_table_name};
use common::{Error, ErrorKind, Result};
use gateway::frontend::{admin_action, authorized, principal};
use protocol::catalog::Author;
use protocol::rpc::master::Command;

/// The only catalog.
pub const CATALOG: &str = "stele";
/// The dataset in which SQL looks for an unqualified table.
const DEFAULT_DATASET: &str = "public";

/// `dataset.name`. Without a `dataset`, `table` may be qualified itself.
pub fn full_name(catalog: Option<&str>, dataset: Option<&str>, table: &str) -> Result<String> {
    if let Some(other) = catalog.filter(|catalog| !["", CATALOG].contains(catalog)) {
        return Err(Error::not_found(format!("there is no catalog '{other}': write '{CATALOG}', or leave it out")));
    }
    let name = match dataset.filter(|dataset| !dataset.is_empty()) {
        None if table.contains('.') => table.to_owned(),
        dataset => format!("{}.{table}", dataset.unwrap_or(DEFAULT_DATASET)),
    };
    check_table_name(&name).map_err(|why| Error::invalid(format!("table '{name}': {why}")))?;
    Ok(name)
}

pub async fn create(call: &Call, spec: &TableSpec) -> Result<()> {
    let create = async {
        authorized::check_deploy(call.frontend.app(), |rights| rights.check_table(spec, ""))?;
        submit(call, Command::CreateTable { spec: spec.clone() }).await
    };
    admin_action("flight/create-table", &spec.name, call.peer, create).await
}

/// Clients drop a table in order to create it again from an Arrow schema, which would silently remove its tags and its subject.
pub async fn drop(call: &Call, name: &str) -> Result<()> {
    let drop = async {
        call.frontend.cluster().refresh_catalog().await;
        let (_, table) = authorized::find_table(call.frontend.app(), name, |caller| caller.require_on(Right::Deploy, name)).await?;
        authorized::check_deploy(call.frontend.app(), |rights| rights.check_drop(name))?;
        if table.spec.subject.is_some() || table.spec.notes.values().any(|note| !note.tags.is_empty()) {
            let why = "has privacy tags or a subject, which a replacement would lose: append to it, or use `stele table drop`";
            return Err(Error::refused(format!("table '{name}' {why}")));
        }
        submit(call, Command::DropTable { name: name.to_owned() }).await
    };
    admin_action("flight/drop-table", name, call.peer, drop).await
}

async fn submit(call: &Call, command: Command) -> Result<()> {
    let author = Author { who: principal().map(|principal| principal.name.clone()).unwrap_or_default(), ..Author::default() };
    cluster_client::with_author(author, call.frontend.cluster().submit(command)).await?;
    Ok(())
}

/// `DROP TABLE [IF EXISTS] name`, which pandas sends to replace a table. Unlike DDL, it also drops the tables of an ingest.
#[derive(Debug, PartialEq, Eq)]
pub struct DropTable {
    /// The parts of the name.
    path: Vec<String>,
    if_exists: bool,
}

impl DropTable {
    pub fn parse(sql: &str) -> Option<Self> {
        let words: Vec<_> = sql.trim_end().trim_end_matches(';').split_whitespace().take(6).collect();
        let (name, keywords) = words.split_last().filter(|(name, _)| !name.contains(','))?;
        let if_exists = match keywords.join(" ").to_ascii_lowercase().as_str() {
            "drop table" => false,
            "drop table if exists" => true,
            _ => return None,
        };
        let unquoted = |part: &str| if part.contains('"') { part.trim_matches('"').to_owned() } else { part.to_ascii_lowercase() };
        Some(Self { path: name.splitn(3, '.').map(unquoted).collect(), if_exists })
    }

    fn name(&self) -> Result<String> {
        let from_end = |at| self.path.iter().rev().nth(at).map(String::as_str);
        full_name(from_end(2), from_end(1), from_end(0).unwrap_or_default())
    }

    /// Whether DDL has created the table, which the principal sees.
    pub fn is_of_sql_object(&self, call: &Call) -> bool {
        let table = self.name().and_then(|name| call.frontend.cluster().table(&name));
        table.is_ok_and(|table| table.spec.origin == Some(Origin::Sql) && call.frontend.caller().sees(&table.name))
    }

    pub async fn run(&self, call: &Call) -> Result<()> {
        match drop(call, &self.name()?).await {
            Err(e) if self.if_exists && e.kind == ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_drop_statement_is_recognized() {
        let expected = DropTable { path: vec!["raw".into(), "T".into()], if_exists: true };
        assert_eq!(DropTable::parse(" DROP table\nif exists Raw.\"T\" ; "), Some(expected));
        for other in ["", "drop table", "drop view a", "drop table a, b", "drop table if exists a cascade", "select 'drop table a'"] {
            assert_eq!(DropTable::parse(other), None, "{other}");
        }
    }
}
