//! Access decisions of one principal at one catalog version. Each table is resolved at its first use.

use super::definitions::Definitions;
use super::inheritance::{Inheritance, Protection};
use access_policy::{Condition, Literal, Mask, Object, Operator, Principal, Privileges, Restrictions, Right, TableAccess};
use common::ids::TableId;
use common::schema::Table;
use common::schema::temporary::{is_owned_by, is_temporary};
use derived::artifact::Input;
use parking_lot::{Mutex, RwLock};
use protocol::catalog::{AUDIT_TABLE, Catalog, RUNS_TABLE, STAGES_TABLE};
use protocol::environment::{self, LOADING, PRODUCTION, is_user_defined, split};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

pub(super) struct Decisions {
    pub principal: Arc<Principal>,
    pub privileges: Privileges,
    pub catalog: Arc<Catalog>,
    pub definitions: Arc<Definitions>,
    roles: Vec<Role>,
    /// Held for one lookup or insertion.
    tables: RwLock<HashMap<TableId, Arc<TableAccess>>>,
    /// The answers of [`Self::may_write`]. Held for one lookup or insertion.
    writable: RwLock<HashMap<TableId, bool>>,
}

/// One role of the principal.
struct Role {
    privileges: Privileges,
    /// Held while the lineage of one table is followed.
    protections: Mutex<HashMap<TableId, Protection>>,
}

impl std::fmt::Debug for Decisions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decisions").field("principal", &self.principal.name).finish_non_exhaustive()
    }
}

/// The name of an environment in grants. Rebuilds and replaced tables belong to production.
pub(super) fn granted_environment(environment: &str) -> &str {
    if is_user_defined(environment) { environment } else { PRODUCTION }
}

fn is_run_log(plain: &str) -> bool {
    plain == RUNS_TABLE || plain == STAGES_TABLE
}

impl Decisions {
    pub fn new(principal: Arc<Principal>, privileges: Privileges, catalog: Arc<Catalog>, definitions: Arc<Definitions>) -> Self {
        let roles = privileges.each_role().into_iter().map(|privileges| Role { privileges, protections: Mutex::default() }).collect();
        Self { principal, privileges, catalog, definitions, roles, tables: RwLock::default(), writable: RwLock::default() }
    }

    /// Whether a grant gives `right` on the table of this name, which need not exist.
    pub fn has_on(&self, right: Right, name: &str) -> bool {
        if self.privileges.is_admin() {
            return true;
        }
        let environment = environment::of(name);
        let table = if environment.is_empty() { Cow::Borrowed(name) } else { Cow::Owned(split(name).1) };
        if is_temporary(&table) {
            return environment.is_empty() && is_owned_by(&table, &self.principal.name) && self.privileges.has(Right::Deploy);
        }
        if right == Right::Read && is_run_log(&table) {
            return environment.is_empty() || self.privileges.has_in(right, environment);
        }
        // A seed is loaded before the apply that brings its policy.
        let is_reserved = table == AUDIT_TABLE || environment.starts_with(LOADING);
        !is_reserved && self.privileges.has_on(right, Object { environment: granted_environment(environment), table: &table })
    }

    fn protection(&self, Role { privileges, protections }: &Role, table: &Table) -> Protection {
        Inheritance { catalog: &self.catalog, definitions: &self.definitions, privileges, known: &mut protections.lock() }.of(table)
    }

    /// The roles that may read a table. Without any, all roles: listings and exports need restrictions without the right.
    fn readers(&self, name: &str) -> Vec<&Role> {
        let (environment, table) = split(name);
        let reads =
            |role: &Role| role.privileges.has_on(Right::Read, Object { environment: granted_environment(environment), table: &table });
        let has_reader = self.roles.iter().any(reads);
        self.roles.iter().filter(|role| !has_reader || reads(role)).collect()
    }

    /// Whether one role that reads a table sees all of these tags in clear.
    pub fn sees_clear(&self, table: &str, tags: &[String]) -> bool {
        self.readers(table).iter().any(|role| role.privileges.mask(tags) == Mask::Clear)
    }

    fn restrictions(&self, role: &Role, table: &Table) -> Restrictions {
        let (Protection { tags, rows }, (environment, plain)) = (self.protection(role, table), split(&table.name));
        // Only its author reads a temporary table, which has only what that author has seen.
        if is_temporary(&plain) && is_owned_by(&plain, &self.principal.name) {
            return Restrictions {
                columns: None,
                masks: tags.into_keys().map(|column| (column, Mask::Clear)).collect(),
                rows: Some(Condition::TRUE),
            };
        }
        Restrictions {
            columns: role.privileges.columns(Object { environment: granted_environment(environment), table: &plain }),
            masks: tags.into_iter().map(|(column, tags)| (column, role.privileges.mask(&tags))).collect(),
            rows: if is_run_log(&plain) && !self.privileges.is_admin() { Some(self.visible_runs()) } else { rows },
        }
    }

    /// The restrictions on a table of the catalog. The right to read it is checked separately.
    pub fn access(&self, table: &Arc<Table>) -> Arc<TableAccess> {
        if let Some(known) = self.tables.read().get(&table.id) {
            return known.clone();
        }
        let roles: Vec<_> = self.readers(&table.name).into_iter().map(|role| self.restrictions(role, table)).collect();
        let access = Arc::new(TableAccess::new(table, &roles, &self.principal.name, &self.privileges.stored().key));
        self.tables.write().insert(table.id, access.clone());
        access
    }

    /// Whether the row policy allows writes. Overwriting a column could make a hidden row or a masked value visible.
    ///
    /// A role whose write grant covers all rows is trusted with that, whatever the other roles read.
    pub fn may_write(&self, table: &Arc<Table>) -> bool {
        if let Some(known) = self.writable.read().get(&table.id) {
            return *known;
        }
        let union = Condition::any(self.roles.iter().filter_map(|role| self.restrictions(role, table).rows));
        let is_allowed = self.writes_all_rows(table)
            || ((union == Condition::TRUE || union == Condition::FALSE) && !self.access(table).depends_on_values());
        self.writable.write().insert(table.id, is_allowed);
        is_allowed
    }

    /// Whether one role has both the right to write and a rule for all rows.
    pub fn writes_all_rows(&self, table: &Table) -> bool {
        let (environment, plain) = split(&table.name);
        let object = Object { environment: granted_environment(environment), table: &plain };
        let mut writers = self.roles.iter().filter(|role| role.privileges.has_on(Right::Write, object));
        writers.any(|role| self.restrictions(role, table).rows == Some(Condition::TRUE))
    }

    /// A run's record has row counts, and its error can quote input values.
    fn visible_runs(&self) -> Condition {
        let names = self.catalog.definitions.keys().filter(|name| self.may_inspect(name));
        Condition::any(names.map(|name| Condition::Column("table_name".into(), Operator::In(vec![Literal::Text(name.clone())]))))
    }

    /// A view runs with the rights of its reader, so the reader needs every column that it reads.
    pub fn may_read(&self, table: &Arc<Table>) -> bool {
        let is_granted = |access: &TableAccess, input: &Input| {
            !access.hides_columns() || input.columns.as_ref().is_some_and(|names| names.iter().all(|name| access.is_granted(name)))
        };
        let may_expand = || self.privileges.is_admin() || (!self.access(table).hides_rows() && self.all_inputs(&table.name, is_granted));
        self.has_on(Right::Read, &table.name) && (!table.spec.is_view() || may_expand())
    }

    pub fn is_unrestricted(&self, name: &str) -> bool {
        self.has_on(Right::Read, name) && self.catalog.table(name).is_none_or(|table| !self.access(table).is_restricted())
    }

    pub fn may_inspect(&self, name: &str) -> bool {
        let is_defined = self.catalog.definitions.contains_key(name) || self.catalog.retired.contains_key(name);
        self.is_unrestricted(name) && (!is_defined || self.all_inputs(name, |access, input| sees_all(access, input.columns.as_deref())))
    }

    fn all_inputs(&self, name: &str, holds: impl Fn(&TableAccess, &Input) -> bool) -> bool {
        let Some(decoded) = self.definitions.get(&self.catalog, name) else { return false };
        decoded.artifact.inputs.iter().all(|input| {
            let table = decoded.input(&self.catalog, &input.name);
            table.is_some_and(|table| self.has_on(Right::Read, &table.name) && holds(&self.access(table), input))
        })
    }
}

/// Whether nothing is hidden that a definition can see if it reads these columns. `None` stands for all columns.
pub(super) fn sees_all(access: &TableAccess, columns: Option<&[String]>) -> bool {
    let are_clear = |names: &[String]| !access.hides_rows() && !access.hides_columns() && names.iter().all(|name| access.is_clear(name));
    !access.is_restricted() || columns.is_some_and(are_clear)
}
