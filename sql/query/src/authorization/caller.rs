//! The access checks of a request. A refusal is the same whether or not the named table exists.

use super::decisions::{Decisions, granted_environment, sees_all};
use access_policy::{Principal, Right, TableAccess};
use cluster_client::near;
use common::schema::Table;
use common::{Error, Result};
use protocol::catalog::Catalog;
use protocol::connectors::ConnectorStatus;
use std::sync::Arc;

const TABLE_RIGHTS: [Right; 3] = [Right::Read, Right::Write, Right::Deploy];

/// The rights of a principal at one catalog version. The default has all rights, for clusters without authentication and for runs.
///
/// Every check fails with `PermissionDenied`.
#[derive(Clone, Debug, Default)]
pub struct Caller(pub(super) Option<Arc<Decisions>>);

impl Caller {
    pub(super) fn of(decisions: Decisions) -> Self {
        Self(Some(Arc::new(decisions)))
    }

    /// The principal, if authentication is on.
    #[must_use]
    pub fn principal(&self) -> Option<&Principal> {
        self.0.as_ref().map(|decisions| decisions.principal.as_ref())
    }

    /// The roles of its credential, and those that list it as a member.
    #[must_use]
    pub fn roles(&self) -> Vec<String> {
        self.0.iter().flat_map(|decisions| decisions.privileges.role_names()).cloned().collect()
    }

    /// The catalog that the decisions are based on. It includes hidden tables.
    #[must_use]
    pub fn catalog(&self) -> Option<Arc<Catalog>> {
        self.0.as_ref().map(|decisions| decisions.catalog.clone())
    }

    /// Whether it has all rights.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.limited().is_none()
    }

    fn limited(&self) -> Option<&Decisions> {
        self.0.as_deref().filter(|decisions| !decisions.privileges.is_admin())
    }

    fn check(&self, holds: impl FnOnce(&Decisions) -> bool, needed: impl FnOnce() -> String) -> Result<()> {
        match self.limited() {
            Some(decisions) if !holds(decisions) => {
                Err(Error::denied(format!("'{}' needs {}: ask an admin to change the access policy", decisions.principal.name, needed())))
            }
            _ => Ok(()),
        }
    }

    /// Requires a cluster-wide right, or a right on at least one table.
    pub fn require(&self, right: Right) -> Result<()> {
        self.check(|decisions| decisions.privileges.has(right), || format!("the right '{right}'"))
    }

    /// Requires a right on at least one table of an environment. `""` is production.
    pub fn require_in(&self, right: Right, environment: &str) -> Result<()> {
        let environment = granted_environment(environment);
        self.check(|decisions| decisions.privileges.has_in(right, environment), || format!("the right '{right}' in '{environment}'"))
    }

    /// Requires a right on a table. A row policy can also rule out writes.
    pub fn require_on(&self, right: Right, table: &str) -> Result<()> {
        self.check(|decisions| decisions.has_on(right, table), || format!("the right '{right}' on '{table}'"))?;
        let is_unfiltered = |decisions: &Decisions| decisions.catalog.table(table).is_none_or(|table| decisions.may_write(table));
        self.check(|decisions| right != Right::Write || is_unfiltered(decisions), || format!("access to all rows of '{table}' to write it"))
    }

    /// Requires the right to read all rows and columns of a table without a mask.
    pub fn require_unrestricted(&self, table: &str) -> Result<()> {
        self.check(|decisions| decisions.is_unrestricted(table), || format!("unrestricted read access to '{table}'"))
    }

    /// Requires unrestricted access to a table and to the data that its definition reads. Run records reveal both.
    pub fn require_inspect(&self, table: &str) -> Result<()> {
        self.check(|decisions| decisions.may_inspect(table), || format!("unrestricted read access to '{table}' and its inputs"))
    }

    /// Requires the access that a definition has to an input: all rows, and `columns` without a mask. `None` stands for all columns.
    pub fn require_input(&self, table: &str, columns: Option<&[String]>) -> Result<()> {
        self.require_on(Right::Read, table)?;
        let holds = |decisions: &Decisions| decisions.catalog.table(table).is_none_or(|table| sees_all(&decisions.access(table), columns));
        self.check(holds, || format!("access to all rows of '{table}', and to the unmasked values of the columns that are read"))
    }

    /// Whether an insert may reveal that a hidden row has its key. The caller must see keys in clear, and could overwrite that row.
    #[must_use]
    pub fn may_check_hidden_keys(&self, table: &Table, key: &[String]) -> bool {
        self.limited().is_some_and(|decisions| {
            let Some(table) = decisions.catalog.table_by_id(table.id) else { return false };
            let access = decisions.access(table);
            let sees_keys = || decisions.has_on(Right::Read, &table.name) && key.iter().all(|part| access.is_clear(part));
            access.hides_rows() && sees_keys() && decisions.writes_all_rows(table)
        })
    }

    /// Requires that none of these tags is masked in a table.
    pub fn require_clear(&self, table: &str, tags: &[String]) -> Result<()> {
        self.check(|decisions| decisions.sees_clear(table, tags), || format!("the mask 'clear' for {}", tags.join(", ")))
    }

    /// Requires any right that shows a table in listings.
    pub fn require_visible(&self, table: &str) -> Result<()> {
        self.check(|_| self.sees(table), || format!("a right on '{table}'"))
    }

    /// Whether listings show a table of this name.
    #[must_use]
    pub fn sees(&self, table: &str) -> bool {
        self.limited().is_none_or(|decisions| TABLE_RIGHTS.iter().any(|right| decisions.has_on(*right, table)))
    }

    /// The part of a connector's status that the caller may see.
    #[must_use]
    pub fn connector(&self, status: ConnectorStatus) -> Option<ConnectorStatus> {
        if self.is_admin() { Some(status) } else { status.restricted(|table| self.sees(table)) }
    }

    /// Whether listings show a column.
    #[must_use]
    pub fn sees_column(&self, table: &str, column: &str) -> bool {
        let is_granted =
            |decisions: &Decisions| decisions.catalog.table(table).is_some_and(|table| decisions.access(table).is_granted(column));
        self.sees(table) && self.limited().is_none_or(is_granted)
    }

    /// Requires the right to read a table of [`Self::catalog`], and returns its policy. That is `None` without authentication.
    pub fn read(&self, table: &Arc<Table>) -> Result<Option<Arc<TableAccess>>> {
        let inputs = if table.spec.is_view() { " and its inputs" } else { "" };
        self.check(|decisions| decisions.may_read(table), || format!("the right 'read' on '{}'{inputs}", table.name))?;
        Ok(self.restrictions(table))
    }

    /// The policy of [`Self::read`] without the check of the right, for a reader that an admin has deployed.
    #[must_use]
    pub fn restrictions(&self, table: &Arc<Table>) -> Option<Arc<TableAccess>> {
        self.0.as_ref().map(|decisions| decisions.access(table))
    }

    /// Whether [`Self::read`] succeeds.
    pub(crate) fn may_read(&self, table: &Arc<Table>) -> bool {
        self.limited().is_none_or(|decisions| decisions.may_read(table))
    }

    /// A table without the columns that are not granted. `None` if the table is hidden.
    #[must_use]
    pub fn redacted(&self, table: &Arc<Table>) -> Option<Arc<Table>> {
        let Some(decisions) = self.limited() else { return Some(table.clone()) };
        let table = decisions.catalog.table_by_id(table.id).filter(|table| self.sees(&table.name))?;
        Some(decisions.access(table).table().clone())
    }

    /// The error for a missing table. It suggests only visible names.
    #[must_use]
    pub fn not_found(&self, catalog: &Catalog, name: &str) -> Error {
        let near = near(name, catalog.tables.by_name().map(|table| table.name.as_str()).filter(|name| self.sees(name)));
        let hint = if near.is_empty() { String::new() } else { format!(": did you mean {}?", near.join(" or ")) };
        Error::not_found(format!("there is no table '{name}'{hint}"))
    }
}
