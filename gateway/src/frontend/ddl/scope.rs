//! Name resolution for DDL: finds objects through the search path, checks rights and origins, and collects the changes.

use crate::app::App;
use crate::frontend::statements::Statement;
use crate::rest::authorized;
use access_policy::Right;
use common::schema::temporary::{self, is_temporary};
use common::schema::{Origin, Resolution, Table, TableKind, TableSpec, check_sql_table_name, check_table_name};
use common::{Error, Reason, Result};
use derived::definition::sql_object::{self, Document};
use derived::rollup::VIEW_SUFFIX;
use operations::deploy::ddl::Changes;
use operations::deploy::readers;
use protocol::catalog::Catalog;
use protocol::catalog::ddl::DEFAULT_SCHEMA;
use protocol::connectors::captured::Owner;
use protocol::environment;
use protocol::rpc::master::DdlChange;
use query::authorization::Caller;
use sql_dialect::ddl::{Name, ObjectKind};
use std::sync::Arc;

/// One attempt of a statement, at one catalog version.
pub(super) struct Scope {
    pub caller: Caller,
    pub catalog: Arc<Catalog>,
    pub changes: Changes,
    pub notices: Vec<String>,
    /// Whether the statement also deletes what is kept to undo its drops.
    pub purges: bool,
}

pub(super) fn kind_of(table: &Table) -> ObjectKind {
    match table.kind {
        TableKind::Derived if table.spec.is_view() => ObjectKind::View,
        TableKind::Derived => ObjectKind::MaterializedView,
        TableKind::Raw | TableKind::System => ObjectKind::Table,
    }
}

pub(super) fn check_kind(table: &Table, kind: ObjectKind) -> Result<()> {
    if kind_of(table) == kind {
        return Ok(());
    }
    Err(Reason::WrongObjectType.error(format!("\"{}\" is not a {}: it is a {}", table.name, kind.noun(), kind_of(table).noun())))
}

/// The schema of a table, and its name there.
pub(super) fn halves(name: &str) -> (&str, &str) {
    name.split_once('.').unwrap_or(("", name))
}

pub(super) fn no_schema(name: &str) -> Error {
    Error::not_found(format!("schema \"{name}\" does not exist")).with_reason(Reason::InvalidSchemaName)
}

pub(super) fn duplicate(name: &str) -> Error {
    Error::already_exists(format!("relation \"{name}\" already exists")).with_reason(Reason::DuplicateTable)
}

/// Refuses the schemas of Stele, of PostgreSQL and of environments.
pub(super) fn check_schema_name(name: &str) -> Result<()> {
    if name.starts_with("pg_") || name.contains("__") || name.ends_with('_') || ["system", "information_schema"].contains(&name) {
        let rule = "system, information_schema, and names that begin with pg_, contain __ or end with _ are reserved";
        return Err(Reason::ReservedName.error(format!("unacceptable schema name \"{name}\": {rule}")));
    }
    check_table_name(&format!("{name}.t")).map_err(|why| Reason::InvalidName.error(format!("schema \"{name}\": {why}")))
}

impl Scope {
    /// No changes yet.
    pub fn of(app: &App, statement: &Statement<'_>, summary: String) -> Self {
        let caller = authorized::caller(app);
        let catalog = authorized::catalog(app, &caller);
        let search_path =
            statement.options.postgres.as_ref().map_or_else(|| vec![DEFAULT_SCHEMA.to_owned()], |session| session.search_path.clone());
        let tables = DdlChange { base: catalog.definitions_version, summary, ..DdlChange::default() };
        Self { caller, catalog, changes: Changes { tables, search_path, ..Changes::default() }, notices: Vec::new(), purges: false }
    }

    /// Turns the error into a notice if the statement has `IF EXISTS` or `IF NOT EXISTS`.
    pub fn skip(&mut self, is_allowed: bool, error: Error) -> Result<()> {
        if !is_allowed {
            return Err(error);
        }
        self.notices.push(format!("{error}, skipping"));
        Ok(())
    }

    /// The schemas in which a name is looked up.
    pub fn path(&self, name: &Name) -> Vec<String> {
        name.schema.as_ref().map_or_else(
            || self.changes.search_path.clone(),
            |schema| vec![temporary::resolve(schema, &self.changes.search_path).to_owned()],
        )
    }

    /// An existing table on which the caller has `right`. A refusal does not tell whether it exists.
    pub fn find(&self, name: &Name, right: Right) -> Result<Arc<Table>> {
        let mut names = self.path(name).into_iter().map(|schema| format!("{schema}.{}", name.name));
        if let Some(table) = names.find_map(|name| self.catalog.table(&name).filter(|_| self.caller.sees(&name))) {
            return self.caller.require_on(right, &table.name).map(|()| table.clone());
        }
        if let Some(schema) = name.schema.as_ref().filter(|schema| *schema != temporary::ALIAS) {
            self.caller.require_on(right, &name.to_string())?;
            if !self.catalog.has_schema(schema) {
                return Err(no_schema(schema));
            }
        }
        Err(Error::not_found(format!("relation \"{name}\" does not exist")).with_reason(Reason::UndefinedTable))
    }

    /// A table that DDL may drop. `None` if it is missing, and the statement allows that.
    pub fn managed(&mut self, name: &Name, if_exists: bool) -> Result<Option<Arc<Table>>> {
        match self.find(name, Right::Deploy) {
            Ok(table) => self.check_managed(&table).map(|()| Some(table)),
            Err(e) => self.skip(if_exists && e.kind == common::ErrorKind::NotFound, e).map(|()| None),
        }
    }

    /// A table that DDL may change. Errors name its columns, so the caller must see all of it. `ALTER TABLE` takes any kind.
    pub fn altered(&mut self, kind: ObjectKind, name: &Name, if_exists: bool) -> Result<Option<Arc<Table>>> {
        let Some(table) = self.managed(name, if_exists)? else { return Ok(None) };
        self.caller.require_inspect(&table.name)?;
        if kind != ObjectKind::Table {
            check_kind(&table, kind)?;
        }
        Ok(Some(table))
    }

    /// Refuses a table that something other than SQL manages. A raw table that no project declares is open to SQL.
    pub fn check_managed(&self, table: &Table) -> Result<()> {
        let name = &table.name;
        let file = || {
            readers::newest(&self.catalog, name).map(|artifact| artifact.file).or_else(|| Some(self.catalog.declaration(table.id)?.file))
        };
        let owner = if table.kind == TableKind::System {
            "Stele".to_owned()
        } else if !environment::of(name).is_empty() {
            format!("the environment '{}'", environment::of(name))
        } else if table.spec.is_from_sql() {
            return Ok(());
        } else if let Some((source, _)) = Resolution::split_name(name).filter(|_| table.is_rollup()) {
            format!("the metrics table '{source}': change that table's `metrics.retention`, or drop it")
        } else if let Some(file) = file() {
            format!("{}: change {file}, and run `stele derived apply`", Origin::describe(self.catalog.origin_of(name).as_ref()))
        } else if let Some(Owner { source, .. }) = Owner::of(&self.catalog, name) {
            format!("the source '{source}'")
        } else {
            return Ok(());
        };
        Err(Error::refused(format!("\"{name}\" belongs to {owner}")).with_reason(Reason::InsufficientPrivilege))
    }

    /// The full name of a table to create. It may be taken.
    pub fn new_name(&self, name: &Name) -> Result<String> {
        let schema = name
            .schema
            .as_ref()
            .or_else(|| self.changes.search_path.iter().find(|schema| self.catalog.has_schema(schema) && !is_temporary(schema)));
        let schema = schema.ok_or_else(|| Reason::InvalidSchemaName.error("no schema has been selected to create in: set search_path"))?;
        let [schema, own] = [schema.as_str(), temporary::ALIAS].map(|schema| temporary::resolve(schema, &self.changes.search_path));
        let full = format!("{schema}.{}", name.name);
        if schema == temporary::ALIAS {
            return Err(Reason::FeatureNotSupported.error("a temporary table needs a session: connect to the PostgreSQL port"));
        } else if schema != own {
            check_schema_name(schema)?;
        }
        check_sql_table_name(&full).map_err(|why| Reason::InvalidName.error(format!("\"{full}\": {why}")))?;
        self.caller.require_on(Right::Deploy, &full)?;
        if schema == own || self.catalog.has_schema(schema) { Ok(full) } else { Err(no_schema(schema)) }
    }

    /// As [`Self::new_name`]. `None` if it is taken, and the statement allows that.
    pub fn free_name(&mut self, name: &Name, if_not_exists: bool) -> Result<Option<String>> {
        let full = self.new_name(name)?;
        if self.is_taken(halves(&full).0, &name.name) { self.skip(if_not_exists, duplicate(&full)).map(|()| None) } else { Ok(Some(full)) }
    }

    /// Tables, indexes and the views of metrics tables share the names of a schema.
    pub fn is_taken(&self, schema: &str, name: &str) -> bool {
        let visible = |name: &str| self.catalog.table(&format!("{schema}.{name}")).filter(|table| self.caller.sees(&table.name));
        let has_index = |table: &Arc<Table>| table.spec.indexes.iter().any(|index| index.name == name) && self.caller.sees(&table.name);
        let mut indexed = self.catalog.tables.indexes().filter_map(|index| self.catalog.table_by_id(index.index.as_ref()?.base));
        visible(name).is_some()
            || name.strip_suffix(VIEW_SUFFIX).and_then(visible).is_some_and(|table| table.is_metrics())
            || indexed.any(|table| has_index(table) && halves(&table.name).0 == schema)
    }

    /// The visible tables of a schema.
    pub fn tables_in<'a>(&'a self, schema: &'a str) -> impl Iterator<Item = &'a Arc<Table>> {
        self.catalog.tables.in_dataset(schema).filter(move |table| self.caller.sees(&table.name))
    }

    /// The new spec of a raw table, which begins as its present one.
    pub fn spec(&mut self, table: &Table) -> &mut TableSpec {
        let specs = &mut self.changes.tables.change;
        let at = specs.iter().position(|spec| spec.name == table.name).unwrap_or(specs.len());
        if at == specs.len() {
            specs.push(TableSpec { renamed_columns: Default::default(), dropped_columns: Vec::new(), ..table.spec.clone() });
        }
        &mut specs[at]
    }

    /// The present definition of a view or materialized view.
    pub fn stored_document(&self, name: &str) -> Result<Document> {
        let artifact =
            readers::newest(&self.catalog, name).ok_or_else(|| Error::internal(format!("the definition of '{name}' does not decode")))?;
        sql_object::from_yaml(&artifact.yaml).map_err(|problem| problem.to_error())
    }

    /// The new definition of a view or materialized view, which begins as its present one.
    pub fn document(&mut self, name: &str) -> Result<&mut Document> {
        let stored = self.changes.definitions.remove(name).map_or_else(|| self.stored_document(name), Ok)?;
        Ok(self.changes.definitions.entry(name.to_owned()).or_insert(stored))
    }
}
