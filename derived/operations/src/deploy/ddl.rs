//! The deployment of a DDL statement. Its changes pass through the compiler, the plan and the checks of rights, as those of an apply do.

use super::access_policy::{Deployment, PolicyPlan};
use super::apply::{definition, raw_table, visible_to_caller};
use super::rights::DeployRights;
use super::{column_changes, readers, related};
use access_policy::{Right, Tags};
use boxed::boxed;
use common::ids::TableId;
use common::schema::temporary::{self, is_temporary};
use common::schema::{SubjectSpec, Table, TableKind, TableSpec};
use common::{Error, Reason, Result};
use derived::artifact::retained_history::Frozen;
use derived::definition::sql_object::{Document, FILE_PREFIX};
use derived::deploy::plan::{Change, Plan, PlanOptions, SourceChange, plan};
use derived::due::returning_rows_warning;
use derived::project::{Compiled, Deployed};
use derived::{Artifact, Project};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::environment;
use protocol::rpc::master::{Command, DdlChange, TableAdminCommand};
use query::Sql;
use query::authorization::{Caller, stored_policy};
use serde::{Deserialize, Serialize};
use sql_dialect::client::SessionZone;
use sql_dialect::ddl::{Name, Replacement, replace_tables, with_aliases};
use sql_dialect::resolve::with_explicit_names;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

const FLAGS_NEED_PROJECT: &str = "Only `stele derived apply` takes such flags: move the view to a project with `stele derived adopt`";

/// The changes of one statement.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    /// All but `put`, which comes from `definitions`.
    pub tables: DdlChange,
    /// The views and materialized views to create or change, by name.
    pub definitions: BTreeMap<String, Document>,
    /// For some of `definitions`: a table that it reads, and the SQL that it reads instead.
    pub redirects: BTreeMap<String, (String, String)>,
    /// The schemas of unqualified tables.
    pub search_path: Vec<String>,
    /// Committed in the same Raft entry.
    pub records: Vec<RecordWrite>,
    /// Whether the queries of `definitions` are as their author has written them, and not stored ones.
    pub has_new_queries: bool,
    /// The zone of the time literals in new queries, if they run in the zones of their readers.
    pub literal_zone: Option<String>,
    /// Whether SQL objects that read the changed ones may become invalid. They then serve their last version.
    pub may_break_readers: bool,
    /// Whether the statement itself says that it removes protection.
    pub may_widen: bool,
    /// Whether the changes are only checked.
    pub is_dry_run: bool,
}

/// The effects of a statement.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Committed {
    /// A catalog version that has them. `None` if nothing has changed.
    pub catalog: Option<u64>,
    /// The definitions that were submitted.
    pub definitions: Vec<String>,
    /// Warnings.
    pub notices: Vec<String>,
}

/// The protection that the copy of a query's result takes over from the tables that it reads.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inherited {
    /// Privacy tags by column.
    pub tags: Tags,
    /// The column that is a copy of a subject column.
    pub subject: Option<Box<SubjectSpec>>,
}

/// Plans the changes with the rights of the engine's caller, and submits them.
///
/// # Errors
/// The reason `SerializationFailure` if definitions have changed since the base; `InvalidObjectDefinition` if one does not compile.
#[boxed]
pub async fn commit(sql: &Arc<Sql>, changes: Changes) -> Result<Committed> {
    let (command, mut committed) = Planner::run(sql, move |planner| planner.command(&changes)).await?;
    if let Some(command) = command {
        if let Command::TableAdmin { action: TableAdminCommand::Ddl(change) } = command.plain() {
            committed.notices.extend(Box::pin(super::earlier_reads::record(sql, &change.put)).await?);
        }
        let (cluster, since) = (sql.cluster(), sql.cluster().catalog_version());
        cluster.submit(command).await?;
        committed.notices.extend(crate::erasure::wait_for_ledger(cluster, since).await);
        committed.catalog = Some(cluster.catalog_version());
    }
    Ok(committed)
}

/// The protection of the table `spec`, which will hold the result of `query`.
///
/// # Errors
/// `InvalidArgument` if the query does not parse.
pub async fn inherited(sql: &Arc<Sql>, spec: TableSpec, query: String, search_path: Vec<String>) -> Result<Inherited> {
    Planner::run(sql, move |planner| planner.inherited(&spec, &query, &search_path)).await
}

struct Planner {
    sql: Arc<Sql>,
    caller: Caller,
    catalog: Arc<Catalog>,
    /// The raw tables that the statement changes or renames, as they will be.
    foreseen: BTreeMap<String, Table>,
}

impl Planner {
    async fn run<T: Send + 'static>(sql: &Arc<Sql>, work: impl FnOnce(Self) -> Result<T> + Send + 'static) -> Result<T> {
        let caller = sql.caller().clone();
        let catalog = caller.catalog().unwrap_or_else(|| sql.cluster().catalog());
        let planner = Self { sql: sql.clone(), caller, catalog, foreseen: BTreeMap::new() };
        tokio::task::spawn_blocking(move || work(planner)).await.map_err(|e| Error::internal(format!("the planning task failed: {e}")))?
    }

    fn command(mut self, changes: &Changes) -> Result<(Option<Command>, Committed)> {
        if self.catalog.definitions_version != changes.tables.base {
            return Err(Error::refused("definitions have changed meanwhile: try again").with_reason(Reason::SerializationFailure));
        }
        self.check_tables(&changes.tables)?;
        self.foresee_tables(&changes.tables)?;
        let mut project = self.project(changes)?;
        let (mut compiled, mut plan) = self.plan(&project, changes)?;
        if plan.entries.iter().all(|entry| entry.change != Change::Failed)
            && readers::add_followers(&mut project, &plan, &[], &self.catalog, &self.caller)?
        {
            (compiled, plan) = self.plan(&project, changes)?;
        }
        let mut notices = self.check_problems(&mut plan, changes)?;
        self.rights().check_plan(&mut plan, &compiled)?;
        let policy = self.check_access(&project, &compiled, &plan, changes)?;
        notices.extend(changes.tables.change.iter().flat_map(|spec| super::copy_subjects::warnings(&self.catalog, spec, &self.caller)));
        let now = self.sql.cluster().clock().now();
        notices.extend(changes.tables.change.iter().filter_map(|spec| returning_rows_warning(&self.catalog, spec, now)));
        notices.extend(policy.widens.into_iter().map(|widening| widening.effect));
        let definitions = plan.put.iter().map(|put| put.artifact.name.clone()).collect();
        let is_empty = plan.is_empty()
            && self.renamed(&changes.tables).next().is_none()
            && changes.tables.drop.is_empty()
            && changes.records.is_empty();
        let change =
            DdlChange { put: plan.put.iter().map(definition).collect::<Result<_>>()?, remove: plan.remove, ..changes.tables.clone() };
        let records = changes.records.iter().cloned().chain(policy.kept).collect();
        let command = Command::TableAdmin { action: TableAdminCommand::Ddl(Box::new(change)) }.with_records(records);
        Ok(((!is_empty && !changes.is_dry_run).then_some(command), Committed { catalog: None, definitions, notices }))
    }

    fn rights(&self) -> DeployRights<'_> {
        DeployRights { caller: &self.caller, catalog: &self.catalog }
    }

    /// The checks of the changes that a plan does not have.
    fn check_tables(&self, tables: &DdlChange) -> Result<()> {
        self.caller.require_in(Right::Deploy, "")?;
        tables.drop.iter().chain(&tables.remove).try_for_each(|name| self.caller.require_on(Right::Deploy, name))?;
        tables.drop.iter().try_for_each(|name| self.rights().check_drop(name))?;
        tables.change.iter().try_for_each(|spec| column_changes::check_policy(&self.catalog, spec))?;
        self.renamed(tables).try_for_each(|(table, name)| self.check_rename(tables, table, name))
    }

    fn check_rename(&self, tables: &DdlChange, table: &Table, name: &str) -> Result<()> {
        self.rights().check_table(&TableSpec { name: name.to_owned(), ..table.spec.clone() }, "")?;
        if environment::of(&table.name).is_empty() {
            self.caller.require_on(Right::Deploy, &table.name)?;
            self.caller.require_unrestricted(&table.name)?;
            // As after a drop, the old name can get a table without its tags.
            self.rights().check_drop(&table.name)?;
        }
        match tables.replace.zip(stored_policy(&self.catalog)?) {
            Some((old, policy)) if policy.kept.tables.contains_key(&old) => Err(Error::refused(format!(
                "'{name}' has kept the protection of its origin, which a rewrite would lose: give it a row policy"
            ))),
            _ => Ok(()),
        }
    }

    fn renamed<'a>(&'a self, tables: &'a DdlChange) -> impl Iterator<Item = (&'a Arc<Table>, &'a str)> {
        tables.rename.iter().chain(&tables.swap).filter_map(|(id, name)| Some((self.catalog.table_by_id(*id)?, name.as_str())))
    }

    /// Lets the compiler see the raw tables as they will be.
    fn foresee_tables(&mut self, tables: &DdlChange) -> Result<()> {
        let renamed = self.renamed(tables).map(|(table, name)| TableSpec { name: name.to_owned(), ..table.spec.clone() });
        for spec in tables.change.iter().cloned().chain(Vec::from_iter(renamed)) {
            self.foreseen.insert(spec.name.clone(), Table::create(TableId(0), TableKind::Raw, spec)?);
        }
        Ok(())
    }

    /// The schema of a table that a query names.
    fn schema_of(&self, name: &Name, search_path: &[String]) -> Option<String> {
        let has_table =
            |schema: &&String| self.catalog.table(&format!("{schema}.{}", name.name)).is_some_and(|table| self.caller.sees(&table.name));
        name.schema.as_ref().or_else(|| search_path.iter().find(has_table)).map(|schema| temporary::resolve(schema, search_path).to_owned())
    }

    fn project(&self, changes: &Changes) -> Result<Project> {
        let mut project = Project::default();
        for (name, document) in &changes.definitions {
            let mut temporary = None;
            let mut replace = |table: &Name| match changes.redirects.get(name) {
                Some((old, new)) if *old == table.to_string() => Some(Replacement::Relation(new.clone())),
                _ => {
                    let schema = self.schema_of(table, &changes.search_path)?;
                    if is_temporary(&schema) {
                        temporary = Some(table.name.clone());
                    }
                    Some(Replacement::Schema(schema))
                }
            };
            let mut document = document.clone();
            let sql = replace_tables(document.get("sql").and_then(|sql| sql.as_str()).unwrap_or_default(), &mut replace)?;
            if let Some(table) = temporary.as_ref().or(Some(name).filter(|name| is_temporary(name))) {
                return Err(
                    Reason::FeatureNotSupported.error(format!("\"{table}\" is temporary, and a view is permanent: use an ordinary table"))
                );
            }
            let sql = with_aliases(sql)?;
            document.insert(
                "sql".into(),
                if changes.has_new_queries { self.explicit(sql, changes.literal_zone.as_deref())? } else { sql }.into(),
            );
            project.add_sql_object(name, &document);
        }
        Ok(project)
    }

    /// A stored query is resolved again at each use, when its tables may have more columns. The compiler reports an invalid one.
    fn explicit(&self, mut query: String, literal_zone: Option<&str>) -> Result<String> {
        // No row is read, so the session gets a read log of its own.
        let session = self.sql.with_caller(self.caller.clone()).session(HashMap::new())?;
        if let Some(zone) = literal_zone {
            query = tokio::runtime::Handle::current().block_on(sql_dialect::with_offsets(&session, &query, SessionZone::parse(zone)?));
        }
        let explicit = tokio::runtime::Handle::current().block_on(with_explicit_names(&session, &query));
        Ok(explicit.unwrap_or(query))
    }

    /// A problem is confirmed with all tables, from which its message also suggests names.
    fn compile(&self, project: &Project) -> Result<Compiled> {
        let catalog = self.sql.cluster().catalog();
        let among = |names: BTreeSet<String>| {
            let deployed = visible_to_caller(&self.sql, Deployed::among(&catalog, "", names.iter()));
            let kept = names.iter().filter(|name| !self.foreseen.contains_key(*name));
            let kept = kept.filter_map(|name| raw_table(&catalog, &self.caller, catalog.table(name)?));
            let tables = Vec::from_iter(kept.chain(self.foreseen.values().cloned()));
            self.sql.compile(project, &tables, deployed)
        };
        let compiled = among(related::tables(project, &catalog))?;
        if compiled.problems().next().is_none() {
            Ok(compiled)
        } else {
            among(catalog.tables.iter().map(|table| table.name.clone()).collect())
        }
    }

    fn plan(&self, project: &Project, changes: &Changes) -> Result<(Compiled, Plan)> {
        let has_definitions = project.definitions().next().is_some();
        let compiled = if has_definitions { self.compile(project)? } else { Compiled::default() };
        self.rights().check_project(&compiled, "")?;
        // The readers of an altered table only follow it, so their frozen rows still hold.
        let frozen = (!changes.tables.change.is_empty()).then_some(Frozen::Keep);
        let mut plan =
            plan(&compiled, &self.catalog, PlanOptions { frozen, now: self.sql.cluster().clock().now(), ..PlanOptions::default() })?;
        plan.verify_additive_changes(&compiled, &self.catalog, |old, new| self.sql.keeps_rows((old, &self.catalog), (new, &compiled)));
        plan.create.clone_from(&changes.tables.create);
        plan.remove.extend(changes.tables.remove.iter().cloned());
        for spec in &changes.tables.change {
            let keys = self.catalog.table(&spec.name).map(|table| table.spec.differences(spec)).unwrap_or_default();
            plan.change.push(SourceChange { spec: spec.clone(), keys, change: Change::Changed, warnings: Vec::new() });
        }
        Ok((compiled, plan))
    }

    /// Fails for an invalid definition or a broken reader, and returns the warnings.
    fn check_problems(&self, plan: &mut Plan, changes: &Changes) -> Result<Vec<String>> {
        let broken = |effect: &str| {
            Error::refused(format!("other objects depend on this: {effect}; replace or drop that first"))
                .with_reason(Reason::DependentObjectsStillExist)
        };
        let mut notices = Vec::new();
        for problem in std::mem::take(&mut plan.problems) {
            let (name, message) =
                (problem.file.strip_prefix(FILE_PREFIX).unwrap_or(&problem.file), problem.message.trim_start_matches("sql: "));
            let message = message.strip_prefix(&format!("{name}: ")).unwrap_or(message);
            let message =
                if plan.irreplaceable.contains(&problem.file) { format!("{message}. {FLAGS_NEED_PROJECT}") } else { message.to_owned() };
            if changes.definitions.contains_key(name) || !problem.file.starts_with(FILE_PREFIX) {
                return Err(Reason::InvalidObjectDefinition.error(format!("{name}: {message}")));
            }
            if !changes.may_break_readers || plan.put.iter().any(|put| put.artifact.name == name) {
                return Err(broken(&format!("{name} would be invalid ({message})")));
            }
            notices.push(format!("{name} is invalid until it is replaced: {message}"));
        }
        for entry in plan.entries.iter().filter(|entry| entry.change != Change::Unchanged) {
            let Some(document) = changes.definitions.get(&entry.name) else { continue };
            if entry.change == Change::Blocked || document.contains_key("renamed_from") != entry.renamed_from.is_some() {
                return Err(Error::refused(format!(
                    "{} cannot change while its inputs are invalid or have changed: replace it first",
                    entry.name
                )));
            }
            notices.extend(entry.warnings.iter().filter(|_| !entry.view && entry.change != Change::Metadata).cloned());
        }
        for entry in plan.entries.iter().filter(|entry| !entry.view) {
            let is_replaced = changes.has_new_queries && changes.definitions.contains_key(&entry.name);
            if !is_replaced && matches!(entry.change, Change::Breaking | Change::Additive | Change::Changed | Change::Affected) {
                notices.push(format!("this change rebuilds the materialized view {}", entry.name));
            }
        }
        // A table that becomes a view would leave such a reader with no rows to read.
        let is_stranded = |reader: &Artifact| plan.entries.iter().any(|entry| entry.view && reader.input(&entry.name).is_some());
        let is_tolerated = |reader: &Artifact| changes.may_break_readers && plan.entries.iter().any(|entry| entry.name == reader.name);
        let effects = readers::effects(plan, &self.catalog, &self.caller, |reader| !is_tolerated(reader) || is_stranded(reader));
        notices.extend(effects.outdated);
        effects.broken.first().map_or(Ok(notices), |effect| Err(broken(effect)))
    }

    /// An apply asks before it widens access. A statement cannot ask, so it fails.
    fn check_access(&self, project: &Project, compiled: &Compiled, plan: &Plan, changes: &Changes) -> Result<PolicyPlan> {
        let mut policy = PolicyPlan::of(project, compiled, &self.catalog, "", &self.caller)?;
        let mut names = HashMap::new();
        let renamed = self.renamed(&changes.tables).map(|(table, name)| (names.insert(table.id, name).unwrap_or(&table.name), name));
        let renamed = &Vec::from_iter(renamed.filter(|(old, _)| environment::of(old).is_empty()));
        policy.compare(
            &Deployment { plan, compiled, seeds: &[], environment: "", renamed, has_files: false },
            &self.catalog,
            &self.caller,
        )?;
        let widens = policy.widens.iter().filter(|_| !changes.may_widen).map(|widening| widening.effect.as_str());
        match policy.problems.iter().map(|problem| problem.message.as_str()).chain(widens).collect::<Vec<_>>().join("; ").as_str() {
            "" => Ok(policy),
            effects => Err(Error::denied(format!(
                "this statement would widen access ({effects}): change the access policy first, or create a new object"
            ))),
        }
    }

    fn inherited(&self, spec: &TableSpec, query: &str, search_path: &[String]) -> Result<Inherited> {
        let mut inputs = Vec::new();
        let sql = replace_tables(&with_aliases(query.to_owned())?, &mut |name| {
            let schema = self.schema_of(name, search_path)?;
            inputs.extend(self.catalog.table(&format!("{schema}.{}", name.name)).cloned());
            Some(Replacement::Schema(schema))
        })?;
        let mut tags: Vec<_> = inputs.iter().flat_map(|input| input.spec.notes.values()).flat_map(|note| note.tags.clone()).collect();
        if tags.is_empty() && inputs.iter().all(|input| input.kind == TableKind::Raw && input.spec.subject.is_none()) {
            return Ok(Inherited::default());
        }
        // Only a table has a subject, and only a view may be volatile.
        for (key, value) in [("schedule", "on_data"), ("kind", "view")] {
            let mut project = Project::default();
            let document =
                [("name", spec.name.as_str()), ("sql", sql.as_str()), (key, value)].map(|(key, value)| (key.to_owned(), value.into()));
            project.add_sql_object(&spec.name, &Document::from_iter(document));
            let compiled = self.compile(&project)?;
            let has_columns = |artifact: &&Artifact| artifact.columns.iter().map(|c| &c.name).eq(spec.columns.iter().map(|c| &c.name));
            if let Some(artifact) = compiled.artifacts().find(has_columns) {
                let tags = artifact.columns.iter().map(|column| (column.name.clone(), column.tags.iter().cloned().collect())).collect();
                let subject = artifact.spec.subject.clone().map(|subject| with_opt_out(subject, &inputs, &spec.name));
                return Ok(Inherited { tags, subject });
            }
        }
        // Without lineage, any column may hold any tagged value.
        let derived = inputs.iter().filter_map(|input| readers::newest(&self.catalog, &input.name));
        tags.extend(derived.flat_map(|input| input.columns).flat_map(|column| column.tags));
        Ok(Inherited {
            tags: spec.columns.iter().map(|column| (column.name.clone(), tags.iter().cloned().collect())).collect(),
            subject: None,
        })
    }
}

/// The subject of the table `copy`, with the opt-out of its inputs. A copy has the rows of those who have opted out, unlike a derived table.
fn with_opt_out(subject: Box<SubjectSpec>, inputs: &[Arc<Table>], copy: &str) -> Box<SubjectSpec> {
    let mut declared = inputs.iter().filter_map(|input| input.spec.subject.as_deref()).filter(|other| other.kind == subject.kind);
    match declared.find(|other| other.opt_out.as_deref().is_some_and(|table| table != copy)) {
        Some(other) => Box::new(SubjectSpec { column: subject.column, ..other.clone() }),
        None => subject,
    }
}
