//! Plan and apply: compiles the files of a project, plans the changes against the catalog, and submits them to the master.

pub use super::plan_view::{Finding, Findings, PlanView};

use super::access_policy::{Deployment, PolicyPlan};
use super::alterations::Alteration;
use super::connectors::{ConnectorPlan, captured_schemas};
use super::cost_estimate::estimate;
use super::origins::{self, Declarations};
use super::plan_view::{SourceView, dropped_copies};
use super::rights::DeployRights;
use super::seeds::{self, SeedFinding};
use super::source_freshness::FreshnessPlan;
use super::stream_history::stream_history_warning;
use super::{column_changes, readers};
use access_policy::Right;
use boxed::boxed;
use cluster_client::Cluster;
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};
use derived::artifact::retained_history::Frozen;
use derived::definition::file_ending::{SQL, has_ending};
use derived::definition::sql_object::FILE_PREFIX;
use derived::definition::{Expired, Seed};
use derived::deploy::dev_environment::Inputs;
use derived::deploy::partial_apply::drop_blocked_entries;
use derived::deploy::plan::{Change, Entry, Plan, PlanOptions, Put, plan};
use derived::deploy::selected_subgraph::only;
use derived::project::select::Selection;
use derived::project::{Compiled, Deployed, unknown_file};
use derived::{Artifact, Problem, Project};
use protocol::catalog::Catalog;
use protocol::environment;
use protocol::rpc::master::{Command, PutDefinition};
use query::Sql;
use query::authorization::Caller;
use runner::report::string_enums::SeedStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The top-level folders and the settings file of a project. Any other path is relative to `derived/`.
const PROJECT_PATHS: [&str; 6] = ["sources/", "seeds/", "derived/", "macros/", "tests/", "stele.yaml"];

/// What to apply and where.
#[derive(Clone, Debug, Default)]
pub struct ApplyOptions {
    /// The project's files by their path.
    pub files: BTreeMap<String, String>,
    /// `""` is production.
    pub environment: String,
    /// The environment whose variables count, if not its own.
    pub variables_of: Option<String>,
    /// Retire what the project does not have.
    pub prune: bool,
    /// Take over the tables of SQL and of other projects whose names the project has.
    pub adopt: bool,
    /// Only these definitions, see [`Selection`]; `None`: all.
    pub select: Option<String>,
    /// See [`PlanView::base`]; `None`: whatever there is.
    pub base: Option<u64>,
    /// What becomes of windows that cannot be computed anew.
    pub frozen: Option<Frozen>,
    /// Windows before it keep the rows that they have.
    pub forward_only: Option<Micros>,
    /// See [`PlanOptions::sample_from`].
    pub sample_from: Option<Micros>,
    /// How an environment reads what it shares with production.
    pub inputs: Inputs,
}

/// Compiles definitions against the tables of the cluster and says what applying them would do.
///
/// # Errors
/// `InvalidArgument` with everything that is wrong, each with its file and line.
#[boxed]
pub async fn validate(cluster: &Arc<Cluster>, sql: &Arc<Sql>, options: &ApplyOptions) -> Result<Findings> {
    let planned = planned(cluster, sql, options).await?;
    planned.plan.check()?;
    planned.found(cluster, options).await
}

/// Says what applying would change.
///
/// # Errors
/// `InvalidArgument` for the name of the environment.
#[boxed]
pub async fn show_plan(cluster: &Arc<Cluster>, sql: &Arc<Sql>, options: &ApplyOptions) -> Result<PlanView> {
    let mut planned = planned(cluster, sql, options).await?;
    let mut seeds = Vec::new();
    if planned.plan.problems.is_empty() {
        estimate(cluster, &mut planned.plan.entries).await?;
        seeds = planned.compared(cluster, options).await?;
    }
    let (base, plan, access) = (planned.base(), planned.plan, planned.policy.changes);
    let (connectors, widens) = (planned.connectors.changes, planned.policy.widens);
    let declared = |name| SourceView { name, change: Change::Metadata, keys: vec!["freshness".into()], warnings: Vec::new() };
    let declared: Vec<_> = planned.freshness.changed.into_iter().map(declared).collect();
    Ok(PlanView {
        base,
        environment: options.environment.clone(),
        changes: !plan.is_empty()
            || !access.is_empty()
            || !widens.is_empty()
            || !connectors.is_empty()
            || !declared.is_empty()
            || seeds.iter().any(|s| s.status != SeedStatus::Unchanged),
        create: plan.create.iter().map(|s| s.name.clone()).collect(),
        problems: plan.problems.iter().map(ToString::to_string).collect(),
        change: plan.change.into_iter().map(SourceView::from).chain(declared).collect(),
        tables: plan.entries,
        seeds,
        access,
        widens,
        connectors,
        warnings: [planned.policy.warnings, planned.connectors.warnings].concat(),
    })
}

/// The lifetime totals whose input gets a shorter retention by this apply.
///
/// # Errors
/// As [`show_plan`].
#[boxed]
pub async fn totals_before_apply(cluster: &Arc<Cluster>, sql: &Arc<Sql>, options: &ApplyOptions) -> Result<Vec<String>> {
    let catalog = cluster.catalog();
    let is_totals = |artifact: Artifact| artifact.expired == Some(Expired::Keep);
    // Most clusters have none, and need no second plan.
    if !catalog.definitions.values().any(|definition| Artifact::from_document(&definition.document).is_ok_and(is_totals)) {
        return Ok(Vec::new());
    }
    let changes = planned(cluster, sql, options).await?.plan.change;
    Ok(changes.iter().flat_map(|change| super::readers::totals_before_shortening(&catalog, &change.spec)).collect())
}

/// Applies definitions, creates the sources that are missing, and gives those that are there the specs that they have here. Those that are wrong, and those that read them, stay as they serve;
/// nothing else is held up by them, but for seeds that get another form. Applied ones that are not among them stay, unless they are to be
/// retired. Seeds are loaded first, as the difference to what their tables hold; an environment has tables of its own for those that
/// differ from production's, and production's are replaced by new ones if they get another form.
///
/// # Errors
/// As [`validate`] if nothing can be applied for what is wrong, and the master's refusals: `FailedPrecondition` if definitions have changed since `base`.
#[boxed]
pub async fn apply(cluster: &Arc<Cluster>, sql: &Arc<Sql>, options: &ApplyOptions) -> Result<Findings> {
    let mut planned = planned(cluster, sql, options).await?;
    if !planned.plan.problems.is_empty() {
        drop_blocked_entries(&mut planned.plan, &cluster.catalog());
        // What is wrong may, as it serves now, read columns that a seed loses.
        let reshapes = options.environment.is_empty() && planned.seeds.iter().any(|seed| planned.is_apart(seed));
        if planned.plan.put.is_empty() || reshapes || planned.policy.write.is_some() || !planned.connectors.writes.is_empty() {
            planned.plan.check()?;
        }
    }
    // Before anything is written, so that nothing is half applied for a seed that does not fit.
    let mut found = planned.found(cluster, options).await?;
    let plan = &planned.plan;
    if let Some(base) = options.base.filter(|base| *base != planned.base()) {
        let now = planned.base();
        return Err(Error::refused(format!("definitions have changed since this was planned (then {base}, now {now}): plan again")));
    }
    for change in &plan.change {
        column_changes::check_spec(cluster, &change.spec).await?;
    }
    // Rows of seeds must not be readable before their policy is.
    found.seeds.iter_mut().for_each(|seed| seed.is_small &= planned.policy.write.is_none());
    let in_place = found.seeds.iter().filter(|seed| options.environment.is_empty() && seed.status == SeedStatus::Changed && seed.is_small);
    let in_place: Vec<_> = in_place.map(|seed| seed.name.clone()).collect();
    let beside = load(cluster, options, &planned.seeds, &mut found.seeds).await?;
    // Those of seeds are there by now, or come whole.
    let created = plan.create.iter().filter(|spec| !planned.is_seed(spec));
    let sources: Vec<_> = created.chain(plan.change.iter().map(|change| &change.spec)).cloned().collect();
    let rollups = crate::retention::rollups::plan(sql, &cluster.catalog(), &sources).await?;
    let put = rollups.into_iter().map(Ok).chain(plan.put.iter().map(definition)).collect::<Result<Vec<_>>>()?;
    let remove = plan.remove.clone();
    let mut records: Vec<_> = planned.policy.write.iter().chain(&planned.policy.kept).chain(&planned.connectors.writes).cloned().collect();
    let note = (!records.is_empty()).then(|| planned.connectors.log_entry(planned.policy.summary()));
    records.extend(planned.freshness.changes(&cluster.catalog())?);
    let alterations = Vec::from_iter(plan.change.iter().filter_map(|change| Alteration::of_spec(&cluster.catalog(), &change.spec)));
    records.extend(alterations.iter().map(Alteration::record).collect::<Result<Vec<_>>>()?);
    if !in_place.is_empty() {
        records.push(protocol::catalog::RecordWrite::put(environment::undo::LOADED_SEEDS, &in_place)?);
    }
    if !plan.is_empty() || !beside.is_empty() || !records.is_empty() {
        found.warnings.extend(Box::pin(super::earlier_reads::record(sql, &put)).await?);
        let command = Command::ApplyDefinitions { sources, put, remove, base: Some(plan.base), seeds: beside };
        let (command, since) = (command.with_records(records), cluster.catalog().version);
        cluster.submit(if let Some((kind, detail)) = note { command.noted(kind, detail) } else { command }).await?;
        found.warnings.extend(crate::erasure::wait_for_ledger(cluster, since).await);
    }
    planned.freshness.apply(cluster).await?;
    planned.declarations.apply(cluster).await?;
    for change in &plan.change {
        found.warnings.extend(column_changes::wait_for_tablets(cluster, &change.spec.name).await.err().map(|e| e.message));
    }
    for alteration in &alterations {
        alteration.finish(cluster).await.map_err(|e| e.context("the other changes are applied"))?;
    }
    Ok(found)
}

/// Loads the seeds that differ. The environment in which those lie that get another form, or more other rows than are seen at once;
/// `""`: there are none.
async fn load(cluster: &Arc<Cluster>, options: &ApplyOptions, seeds: &[Seed], found: &mut [SeedFinding]) -> Result<String> {
    // Of its own, so that nobody else writes there.
    let beside = environment::loading(rand::random(), &options.environment);
    let differ = seeds.iter().zip(found).filter(|(_, f)| f.status != SeedStatus::Unchanged);
    let (new, others): (Vec<_>, Vec<_>) = differ.partition(|(_, f)| f.status == SeedStatus::Rebuilt || !f.is_small);
    // First, as nobody reads them yet.
    for (seed, _) in &new {
        seeds::load(cluster, seed, &beside).await?;
    }
    for (seed, found) in others {
        *found = seeds::load(cluster, seed, &options.environment).await?;
    }
    Ok(if new.is_empty() { String::new() } else { beside })
}

/// The result of planning an apply.
struct Planned {
    plan: Plan,
    seeds: Vec<Seed>,
    /// Names of seeds that do not go into production's tables, see [`PlanOptions::seeds`].
    apart: Vec<String>,
    policy: PolicyPlan,
    connectors: ConnectorPlan,
    freshness: FreshnessPlan,
    declarations: Declarations,
    caller: Caller,
}

impl Planned {
    /// Changes with the definitions, the policy and the connectors.
    fn base(&self) -> u64 {
        self.plan.base + self.policy.version + self.connectors.version
    }

    async fn found(&self, cluster: &Arc<Cluster>, options: &ApplyOptions) -> Result<Findings> {
        let created = self.plan.create.iter().filter(|spec| !self.is_seed(spec)).map(|spec| spec.name.clone()).collect();
        let problems = self.plan.problems.iter().map(ToString::to_string).collect();
        let mut changed: Vec<_> = self.plan.change.iter().map(|change| change.spec.name.clone()).collect();
        changed.extend(self.freshness.changed.iter().filter(|name| self.plan.change.iter().all(|c| c.spec.name != **name)).cloned());
        let warnings = self.plan.change.iter().flat_map(|c| c.warnings.iter().map(|w| format!("{}: {w}", c.spec.name)));
        let (warnings, access) =
            (warnings.chain(self.policy.warnings.clone()).chain(self.connectors.warnings.clone()).collect(), self.policy.changes.clone());
        Ok(Findings {
            tables: findings(&self.plan),
            seeds: self.compared(cluster, options).await?,
            created,
            changed,
            problems,
            warnings,
            access,
            widens: self.policy.widens.clone(),
            connectors: self.connectors.changes.clone(),
        })
    }

    /// What loading the seeds would do.
    async fn compared(&self, cluster: &Arc<Cluster>, options: &ApplyOptions) -> Result<Vec<SeedFinding>> {
        let mut found = Vec::new();
        for seed in &self.seeds {
            found.push(match (options.environment.as_str(), self.is_apart(seed)) {
                ("", true) => seeds::compare_reshaped(cluster, seed).await?,
                ("", false) | (_, true) => seeds::compare(cluster, seed, &options.environment).await?,
                (_, false) => seeds::unchanged(seed),
            });
            if found.last().is_some_and(|found: &SeedFinding| found.status != SeedStatus::Unchanged) {
                DeployRights { caller: &self.caller, catalog: &cluster.catalog() }.check_table(&seed.spec, &options.environment)?;
            }
        }
        Ok(found)
    }

    fn is_seed(&self, spec: &TableSpec) -> bool {
        self.seeds.iter().any(|seed| seed.spec.name == spec.name)
    }

    fn is_apart(&self, seed: &Seed) -> bool {
        self.apart.contains(&seed.spec.name)
    }
}

/// Plans again if a source has added columns since the project was compiled, because the plan would take them for removed.
async fn planned(cluster: &Arc<Cluster>, sql: &Arc<Sql>, options: &ApplyOptions) -> Result<Planned> {
    const MAX_ATTEMPTS: usize = 5;
    for _ in 0..MAX_ATTEMPTS {
        let before = captured_schemas(&cluster.catalog());
        let planned = plan_once(cluster, sql, options).await;
        if captured_schemas(&cluster.catalog()) == before {
            return planned;
        }
    }
    Err(Error::unavailable("a source keeps changing the columns of its tables: try again"))
}

async fn plan_once(cluster: &Arc<Cluster>, sql: &Arc<Sql>, options: &ApplyOptions) -> Result<Planned> {
    if !options.environment.is_empty() {
        environment::check(&options.environment).map_err(Error::invalid)?;
    } else if options.sample_from.is_some() {
        return Err(Error::invalid("production cannot be sampled: name an environment for the sample, or omit the sample"));
    }
    let variables_of = options.variables_of.as_ref().unwrap_or(&options.environment);
    let (caller, mut project) = (sql.caller().clone(), project(&options.files, variables_of));
    caller.require_in(Right::Deploy, &options.environment)?;
    // Without its settings, the project has no name, and would be planned as another one.
    project.variables().map_err(|problem| problem.to_error())?;
    let (deployed, tables) = (deployed(sql, &options.environment), raw_tables(cluster, &caller));
    let compiled = compile_with(sql, project.clone(), tables.clone(), deployed.clone()).await?;
    DeployRights { caller: &caller, catalog: &cluster.catalog() }.check_project(&compiled, &options.environment)?;
    let apart = match options.environment.as_str() {
        "" => seeds::reshaped(&cluster.catalog(), &compiled.seeds)?,
        _ => seeds::apart(cluster, &compiled.seeds).await?,
    };
    let select = options.select.as_deref().map(Selection::parse).transpose().map_err(|e| Error::invalid(format!("select: {e}")))?;
    let differing = match select.as_ref().is_some_and(Selection::asks_for_changes) {
        true => seeds::apart(cluster, &compiled.seeds).await?,
        false => Vec::new(),
    };
    let fixed = fixed(cluster, options, &compiled).await?;
    let (catalog, options, sql) = (cluster.catalog(), options.clone(), sql.clone());
    // Rights are checked against the catalog that the plan is based on.
    let catalog = caller.catalog().filter(|_| !caller.is_admin()).unwrap_or(catalog);
    let now = cluster.clock().now();
    // Planning is work for a thread of its own.
    let planned = tokio::task::spawn_blocking(move || {
        let wanted = PlanOptions {
            environment: &options.environment,
            prune: options.prune,
            now,
            frozen: options.frozen,
            forward_only: options.forward_only,
            sample_from: options.sample_from,
            seeds: &apart,
            fixed: &fixed,
        };
        let mut policy = PolicyPlan::of(&project, &compiled, &catalog, &options.environment, &caller)?;
        let mut compiled = match &select {
            None => compiled,
            Some(select) => selected(&compiled, &catalog, wanted, select, &differing)?,
        };
        let mut plan = plan(&compiled, &catalog, wanted)?;
        if options.environment.is_empty() && readers::add_followers(&mut project, &plan, &apart, &catalog, &caller)? {
            let mut all = sql.compile(&project, &tables, deployed)?;
            let chosen: BTreeSet<_> = compiled.nodes.iter().map(|node| &node.name).collect();
            all.nodes.retain(|node| chosen.contains(&node.name) || node.file.starts_with(FILE_PREFIX));
            (compiled.nodes, compiled.foreign) = (all.nodes, all.foreign);
            plan = self::plan(&compiled, &catalog, wanted)?;
        }
        plan.verify_additive_changes(&compiled, &catalog, |old, new| sql.keeps_rows((old, &catalog), (new, &compiled)));
        for change in &mut plan.change {
            let warning = catalog.table(&change.spec.name).and_then(|old| stream_history_warning(&old.spec, &change.spec));
            change.warnings.extend(warning.into_iter().chain(super::copy_subjects::warnings(&catalog, &change.spec, &caller)));
            let refusal = column_changes::check_policy(&catalog, &change.spec).err().filter(|_| policy.write.is_none());
            plan.problems.extend(refusal.map(|e| Problem::in_file("", e.message)));
        }
        policy.warnings.extend(origins::check_readers(&mut plan, &compiled, &catalog, &options.environment, &caller));
        policy.warnings.extend(dropped_copies(&plan, &catalog, &options.environment));
        plan.problems.extend(origins::collisions(&compiled, &catalog).into_iter().filter(|_| !options.adopt));
        let connectors = ConnectorPlan::of(&compiled, &catalog, &options.environment, options.prune, &caller)?;
        plan.problems.extend(policy.problems.iter().chain(&connectors.problems).cloned().chain(project.unknown_files()));
        DeployRights { caller: &caller, catalog: &catalog }.check_plan(&mut plan, &compiled)?;
        policy.compare(
            &Deployment {
                plan: &plan,
                compiled: &compiled,
                seeds: &apart,
                environment: &options.environment,
                renamed: &[],
                has_files: true,
            },
            &catalog,
            &caller,
        )?;
        let freshness = FreshnessPlan::of(&compiled, &catalog, &options.environment, options.prune, &caller)?;
        let declarations = Declarations::of(&compiled, &catalog, &options.environment, options.prune, &caller);
        Ok(Planned { plan, declarations, freshness, seeds: compiled.seeds, apart, policy, connectors, caller })
    });
    planned.await.map_err(|e| Error::internal(format!("the planning task failed: {e}")))?
}

/// See [`PlanOptions::fixed`].
async fn fixed(cluster: &Cluster, options: &ApplyOptions, compiled: &Compiled) -> Result<Vec<(TableId, VersionMap)>> {
    if options.inputs == Inputs::Follow {
        return Ok(Vec::new());
    }
    if options.environment.is_empty() {
        return Err(Error::invalid("production always follows its inputs: name an environment, or omit inputs"));
    }
    let read: BTreeSet<_> = compiled.artifacts().flat_map(|a| &a.inputs).map(|input| &input.name).collect();
    let (catalog, mut fixed) = (cluster.catalog(), Vec::new());
    for table in read.into_iter().filter_map(|name| catalog.table(name)) {
        fixed.push((table.id, cluster.snapshot(table).await?));
    }
    Ok(fixed)
}

fn selected(compiled: &Compiled, catalog: &Catalog, wanted: PlanOptions<'_>, select: &Selection, seeds: &[String]) -> Result<Compiled> {
    if wanted.prune {
        return Err(Error::invalid("prune cannot be combined with a selection: prune in a separate apply without a selection"));
    }
    only(compiled, catalog, wanted, select, seeds)
}

/// The project of files that were sent, with the variables of an environment.
pub(crate) fn project(files: &BTreeMap<String, String>, environment: &str) -> Project {
    // A definition in `derived/access/` may be sent with its relative path.
    let is_policy = |path: &str, text: &str| {
        path.starts_with("access/") && !has_ending(path, SQL) && !text.lines().any(|line| line.starts_with("sql:"))
    };
    let place = |path: &String, text: &str| match PROJECT_PATHS.iter().any(|p| path.starts_with(p)) || is_policy(path, text) {
        true => path.clone(),
        false => format!("derived/{path}"),
    };
    let placed = files.iter().map(|(path, text)| (path, place(path, text), text));
    // A client may send a whole folder. Files outside the project's folders may be anything.
    let placed = placed.filter(|(path, placed, _)| unknown_file(placed).is_none() || unknown_file(path).is_some());
    Project::from_files(placed.map(|(_, placed, text)| (placed, text.clone())).collect()).in_environment(environment)
}

/// Compiles a project against the raw tables of the cluster, and the definitions deployed in `environment`.
///
/// # Errors
/// `Internal` if no session can be set up.
pub(crate) async fn compile(cluster: &Arc<Cluster>, sql: &Arc<Sql>, project: Project, environment: &str) -> Result<Compiled> {
    let deployed = deployed(sql, environment);
    compile_with(sql, project, raw_tables(cluster, sql.caller()), deployed).await
}

/// The deployed definitions. Errors can quote the columns of an input and the SQL of a view, so the caller must see those.
fn deployed(sql: &Sql, environment: &str) -> Deployed {
    visible_to_caller(sql, Deployed::of(&sql.cluster().catalog(), environment))
}

pub(super) fn visible_to_caller(sql: &Sql, mut deployed: Deployed) -> Deployed {
    let (caller, catalog) = (sql.caller(), sql.cluster().catalog());
    let is_readable = |table: &Arc<Table>| caller.read(table).is_ok_and(|access| access.is_none_or(|access| !access.hides_columns()));
    deployed.retain_serving(|name| caller.is_admin() || catalog.table(name).is_some_and(is_readable));
    deployed
}

async fn compile_with(sql: &Arc<Sql>, project: Project, tables: Vec<Table>, deployed: Deployed) -> Result<Compiled> {
    let sql = sql.clone();
    // Compiling is work for a thread of its own.
    let compiled = tokio::task::spawn_blocking(move || sql.compile(&project, &tables, deployed));
    compiled.await.map_err(|e| Error::internal(format!("the compilation task failed: {e}")))?
}

/// The tables that a project may read without declaring them.
pub(crate) fn raw_tables(cluster: &Cluster, caller: &Caller) -> Vec<Table> {
    let catalog = cluster.catalog();
    catalog.tables.iter().filter_map(|table| raw_table(&catalog, caller, table)).collect()
}

/// A raw table as the compiler may see it. Those of environments are read by the names that they have in production.
pub(super) fn raw_table(catalog: &protocol::catalog::Catalog, caller: &Caller, table: &Arc<Table>) -> Option<Table> {
    let is_known = table.kind == TableKind::Raw && !catalog.seeds.contains_key(&table.id);
    is_known.then(|| caller.redacted(table))?.map(Arc::unwrap_or_clone)
}

fn findings(plan: &Plan) -> Vec<Finding> {
    let finding = |e: &Entry| Finding {
        name: e.name.clone(),
        file: e.file.clone(),
        status: match e.change {
            Change::Added => "created",
            Change::Breaking | Change::Additive | Change::Affected => "rebuilt",
            Change::Changed => "changed",
            Change::Metadata => "updated",
            Change::Removed => "removed",
            Change::Unchanged => "unchanged",
            Change::Failed => "wrong",
            Change::Blocked => "blocked",
        },
        inputs: e.inputs.clone(),
        warnings: e.warnings.clone(),
    };
    plan.entries.iter().map(finding).collect()
}

/// A definition as the master takes it.
pub(crate) fn definition(put: &Put) -> Result<PutDefinition> {
    let artifact = &put.artifact;
    let document = artifact.to_document()?;
    // Runners decode it with a nesting limit that encoding does not have.
    derived::Artifact::from_document(&document)
        .map_err(|e| Error::invalid(format!("{}: the compiled definition cannot be stored: {e}; simplify it", artifact.file)))?;
    Ok(PutDefinition {
        environment: put.environment.clone(),
        spec: artifact.spec.clone(),
        document,
        fingerprint: artifact.fingerprint.clone(),
        inputs: artifact.inputs.iter().map(|i| i.name.clone()).collect(),
        renamed_from: put.renamed_from.clone(),
        cloned: put.cloned,
        widens: put.widens,
        anew: false,
    })
}
