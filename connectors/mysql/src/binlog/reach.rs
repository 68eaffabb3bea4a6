//! The reach of a change in statement format. Through a view, a trigger or a stored function, it can write tables that it does not name.

use crate::catalog::TableName;
use crate::connect::{Session, literal};
use crate::options::IGNORE_STATEMENTS_ON;
use crate::server::Server;
use crate::sql::Dml;
use connector_api::{Failure, Result};
use std::collections::HashSet;

/// The tables of this database cannot have triggers. Managed services write their heartbeats there.
const SYSTEM_DATABASE: &str = "mysql";
const MAX_KNOWN_TABLES: usize = 10_000;

/// What the catalog has shown since the last DDL.
#[derive(Default)]
pub(super) struct Reach {
    /// Ordinary tables without triggers.
    plain: HashSet<TableName>,
    /// The names of stored functions, in lower case.
    functions: Option<HashSet<String>>,
}

impl Reach {
    /// Fails unless the statement writes only its targets.
    pub async fn verify(&mut self, server: &Server, dml: &Dml) -> Result<()> {
        let patterns = server.config.connection.option::<String>(IGNORE_STATEMENTS_ON)?.unwrap_or_default();
        let lists = |name: &str| patterns.split(',').any(|pattern| pattern.trim() == name);
        let is_vouched_for = |table: &TableName| lists(&table.to_string()) || lists(&format!("{}.*", table.database));
        if lists("*") {
            return Ok(());
        } else if dml.targets.is_empty() {
            return Err(refusal("whose tables are not known", "*"));
        }
        for table in dml.targets.iter().filter(|table| !is_vouched_for(table)) {
            let doubt = match self.doubt(server, table).await? {
                Some(doubt) => Some(doubt),
                None => self.function(server, dml).await?.map(|name| format!("and may call the stored function {name}")),
            };
            if let Some(doubt) = doubt {
                return Err(refusal(&format!("that writes {table}, {doubt}"), &table.to_string()));
            }
        }
        Ok(())
    }

    /// Why a write to this table may reach others.
    async fn doubt(&mut self, server: &Server, table: &TableName) -> Result<Option<String>> {
        if table.database == SYSTEM_DATABASE || self.plain.contains(table) {
            return Ok(None);
        }
        let mut session = server.session().await?;
        let (database, name) = (literal(&table.database), literal(&table.table));
        let triggers = format!(
            "select trigger_name from information_schema.triggers where event_object_schema = {database} and event_object_table = {name}"
        );
        let doubt = match session.catalog_rows(&table.query("table_type", "tables")).await?.pop() {
            None => "which the user cannot see, or which no longer exists".to_owned(),
            Some([table_type]) if table_type == "VIEW" => "which is a view".to_owned(),
            Some(_) if !sees_triggers(&mut session, &database, &name).await? => "whose triggers the user cannot see".to_owned(),
            Some(_) => match session.catalog_rows(&triggers).await?.pop() {
                Some([trigger]) => format!("which has the trigger {trigger}"),
                None => {
                    if self.plain.len() >= MAX_KNOWN_TABLES {
                        self.plain.clear();
                    }
                    self.plain.insert(table.clone());
                    return Ok(None);
                }
            },
        };
        Ok(Some(doubt))
    }

    async fn function(&mut self, server: &Server, dml: &Dml) -> Result<Option<String>> {
        if self.functions.is_none() && !dml.calls.is_empty() {
            let sql = "select routine_name from information_schema.routines where routine_type = 'FUNCTION' and routine_schema <> 'sys'";
            let names = server.session().await?.rows(sql).await?;
            self.functions = Some(names.into_iter().map(|[name]| name.to_lowercase()).collect());
        }
        Ok(dml.calls.iter().find(|name| self.functions.as_ref().is_some_and(|functions| functions.contains(*name))).cloned())
    }
}

/// The catalog hides triggers from a user without the TRIGGER privilege. The names are literals.
async fn sees_triggers(session: &mut Session, database: &str, table: &str) -> Result<bool> {
    let grant = format!("grantee = {} and privilege_type = 'TRIGGER'", literal(&session.account().await?));
    let sql = format!(
        "select 1 from information_schema.user_privileges where {grant}
         union all select 1 from information_schema.schema_privileges where {grant} and table_schema = {database}
         union all select 1 from information_schema.table_privileges where {grant} and table_schema = {database} and table_name = {table}"
    );
    Ok(!session.rows::<1>(&sql).await?.is_empty())
}

fn refusal(description: &str, pattern: &str) -> Failure {
    Failure::incompatible(format!(
        "the binary log has a change in statement format {description}. If such statements change no captured table, add \
         `{IGNORE_STATEMENTS_ON}: '{pattern}'` to the connection's options, and apply. Otherwise set binlog_format to ROW in every \
         session, and run `stele source resnapshot`"
    ))
}
