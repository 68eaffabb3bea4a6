//! Compiling a project, and compiling it again after a change: what has not changed is not compiled anew.
//!
//! A draft (a definition that is read, rendered and parsed) stays as long as its texts, the settings and the macros. An
//! artifact stays as long as its draft and what its inputs look like from outside ([`InputTable`]). So an edit that keeps a
//! table's output schema compiles one table.

use super::deployed::{Deployed, Resolved};
use super::draft::sql_file;
use super::files::Project;
use super::graph::Graph;
use super::nodes::{Compiled, Node, NodeState, Outline};
use super::{foreign, opt_out, subject, views};
use crate::analysis::graph::cycle;
use crate::artifact::Artifact;
use crate::compile::{Draft, InputTable, NewSession, Planner, check_targets, keeps_rows, tests_unpublished_column};
use crate::definition::problem::Problem;
use crate::definition::template::{Renderer, Templates};
use crate::definition::{Defaults, Definition, check_exports, with_deployed_columns};
use crate::rollup;
use common::Result as CommonResult;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use protocol::catalog::Catalog;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Compiles projects, one state after another of the same one at best.
#[derive(Debug)]
pub struct Compiler {
    planner: Planner,
    renderer: Renderer,
    /// The defaults that the drafts were made with.
    defaults: Defaults,
    /// By file.
    drafts: HashMap<String, CachedDraft>,
    /// By table.
    done: HashMap<String, CachedArtifact>,
    deployed: Arc<Deployed>,
    /// The tables whose deployed, embedded tests would close a cycle in this compilation.
    cyclic: BTreeSet<String>,
    /// Definitions that the last compilation resolved anew.
    resolved: usize,
}

/// A draft, with the texts that it was parsed from.
#[derive(Debug)]
struct CachedDraft {
    yaml: String,
    /// The text of the SQL file that it names.
    sql: Option<String>,
    draft: Result<Arc<Draft>, Problem>,
}

/// A compilation result, with the draft and the inputs that it was compiled from.
#[derive(Debug)]
struct CachedArtifact {
    draft: Arc<Draft>,
    /// The views that were inlined.
    views: Vec<Arc<Draft>>,
    inputs: Vec<Arc<InputTable>>,
    result: Result<Resolved, Problem>,
}

impl Compiler {
    /// A compiler with the dialect and functions of these sessions.
    ///
    /// # Errors
    /// `Internal` if no session can be made.
    pub fn new(new_session: NewSession<'_>) -> CommonResult<Self> {
        let (planner, renderer) = (Planner::new(&new_session()?), Renderer::new(Templates::default()));
        let (drafts, done) = (HashMap::new(), HashMap::new());
        Ok(Self {
            planner,
            renderer,
            defaults: Defaults::default(),
            drafts,
            done,
            deployed: Arc::default(),
            cyclic: BTreeSet::new(),
            resolved: 0,
        })
    }

    /// Sets the deployed definitions against which the next compilations run.
    pub fn set_deployed(&mut self, deployed: Deployed) {
        self.deployed = Arc::new(deployed);
    }

    /// How many definitions the last compilation resolved anew.
    #[must_use]
    pub fn resolved(&self) -> usize {
        self.resolved
    }

    /// Whether a definition of a project, kept to the columns of a deployed one, gives that one's rows for certain.
    #[must_use]
    pub fn keeps_rows(&mut self, (old, catalog): (&Artifact, &Catalog), (new, project): (&Artifact, &Compiled)) -> bool {
        let of_catalog = |name: &str| catalog.table(name).map(|table| Table::clone(table));
        let deployed: Option<Vec<_>> = old.inputs.iter().map(|input| of_catalog(&input.name)).collect();
        let declared: Option<Vec<_>> =
            new.inputs.iter().map(|input| project.table(&input.name, &[]).or_else(|| of_catalog(&input.name))).collect();
        let (Some(deployed), Some(declared)) = (deployed, declared) else { return false };
        !old.is_outdated() && keeps_rows(&mut self.planner, (old, &deployed), (new, &declared))
    }

    /// Compiles all definitions of a project. `cluster`: raw tables that exist; the project's own sources win over them.
    pub fn compile(&mut self, project: &Project, cluster: &[Table]) -> Compiled {
        let mut graph = Graph::default();
        let mut problems: Vec<Problem> = project.stray_seeds().collect();
        let templates = project.templates().unwrap_or_else(|problem| {
            problems.push(problem);
            Templates::default()
        });
        let defaults = project.defaults().unwrap_or_else(|problem| {
            // A file that cannot be read was reported with the templates.
            if !problems.contains(&problem) {
                problems.push(problem);
            }
            Defaults::default()
        });
        if !self.renderer.is_of(&templates) || self.defaults != defaults {
            (self.renderer, self.defaults) = (Renderer::new(templates), defaults);
            self.drafts.clear();
        }
        for (_, text, source) in project.sources() {
            problems.extend(match source {
                Ok(source) => graph.add_source(with_deployed_columns(source, cluster)),
                Err(problem) => {
                    graph.broken_source(text);
                    Some(problem)
                }
            });
        }
        for (_, text, seed) in project.seeds() {
            problems.extend(match seed {
                Ok(seed) => graph.add_seed(seed),
                Err(problem) => {
                    graph.broken_source(text);
                    Some(problem)
                }
            });
        }
        graph.add_cluster(cluster);
        problems.extend(opt_out::check_sources(&mut graph));
        self.add_drafts(project, &mut graph);
        let mut nodes = self.nodes(&mut graph);
        self.check_references(&mut nodes, &mut graph);
        let (rollups, mut nodes) = split_off_rollups(nodes, &graph);
        foreign::assign_origins(&mut nodes, &mut graph, project.origin().as_ref());
        let wrong = nodes.iter().filter(|node| !matches!(node.state, NodeState::Compiled(_)));
        let outlines = wrong.filter_map(|node| Some((node.file.clone(), self.outline(&node.file)?))).collect();
        let exporting = graph.drafts.values().map(|draft| &draft.definition).filter(|d| !d.exports.is_empty());
        let exports = exporting.map(|d| (d.name.clone(), d.exports.iter().map(|export| export.connector(d)).collect())).collect();
        let repairs = nodes.iter().filter_map(|node| Some((node.name.clone(), self.deployed.repair_notice(&node.name)?))).collect();
        let mut compiled = Compiled {
            sources: graph.sources,
            seeds: graph.seeds,
            nodes,
            rollups,
            problems,
            unknown: graph.unknown,
            foreign: graph.foreign,
            origin: project.origin(),
            outlines,
            repairs,
            exports,
        };
        compiled.problems.extend(super::access_files::problems(project, &compiled));
        compiled
    }

    /// Adds the project's definitions to the graph, and the roll-ups of its metrics tables.
    fn add_drafts(&mut self, project: &Project, graph: &mut Graph) {
        let rollups: BTreeMap<_, _> = graph.known.values().flat_map(|input| rollup::definitions(&input.table.spec)).collect();
        self.drafts.retain(|path, _| project.file(path).is_some() || rollups.contains_key(path));
        self.cyclic.clear();
        for (path, text) in project.definitions() {
            let draft = self.draft(project, path, text);
            graph.add(path, text, draft.and_then(|draft| rollup::check_unmarked(path, text, &draft.definition).map(|()| draft)));
        }
        for (path, text) in &rollups {
            graph.add(path, text, self.draft(project, path, text));
        }
        while let views @ [_, ..] = foreign::add_inputs(graph, &self.deployed, project.origin().as_ref()).as_slice() {
            for (path, text) in views {
                graph.add(path, text, self.draft(project, path, text));
            }
        }
        while let Some(draft) = embedded_on_cycle(graph).find(|draft| !self.cyclic.contains(&draft.definition.name)) {
            self.cyclic.insert(draft.definition.name.clone());
            graph.drafts.remove(&draft.definition.name);
            graph.add(&draft.file, &draft.yaml, self.draft(project, &draft.file, &draft.yaml));
        }
    }

    /// Fails the definitions whose `references` tests are wrong, and blocks their readers. A test may name a table of any later node.
    fn check_references(&mut self, nodes: &mut [Node], graph: &mut Graph) {
        let mut wrong: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for node in nodes {
            let (NodeState::Compiled(artifact), Some(draft)) = (node.state.clone(), graph.drafts.get(&node.name)) else { continue };
            let blockers: BTreeSet<String> = artifact.dependencies().iter().filter_map(|name| wrong.get(name)).flatten().cloned().collect();
            if !blockers.is_empty() {
                node.state = NodeState::Blocked(blockers.iter().cloned().collect());
                wrong.insert(node.name.clone(), blockers);
                continue;
            }
            let is_unknown = |name: &&str| !graph.known.contains_key(*name) && !graph.broken.contains_key(*name);
            let unknown: Vec<&str> = artifact.referenced().map(|(name, _)| name).filter(is_unknown).collect();
            let checked = match unknown.first() {
                Some(name) => Err(("columns", format!("columns: references: table '{name}' is neither a source nor a definition"))),
                None => check_targets(&draft.definition, &artifact, &graph.known, &mut self.planner),
            };
            if let Err((key, message)) = checked {
                node.state = NodeState::Failed(Problem::at_key(&draft.file, &draft.yaml, key, message));
                wrong.insert(node.name.clone(), BTreeSet::from([node.name.clone()]));
            }
            graph.unknown.extend(unknown.into_iter().map(str::to_owned));
        }
    }

    fn outline(&self, file: &str) -> Option<Outline> {
        let Draft { definition, parsed, .. } = self.drafts.get(file)?.draft.as_deref().ok()?;
        Some(Outline { owner: definition.owner.clone(), tags: definition.tags.clone(), inputs: parsed.reads.iter().cloned().collect() })
    }

    fn draft(&mut self, project: &Project, path: &str, yaml: &str) -> Result<Arc<Draft>, Problem> {
        let before = self.drafts.remove(path);
        let drafted = self.drafted(project, path, yaml, before);
        let draft = drafted.draft.clone();
        self.drafts.insert(path.to_owned(), drafted);
        draft
    }

    fn drafted(&self, project: &Project, path: &str, yaml: &str, before: Option<CachedDraft>) -> CachedDraft {
        let embeds = |definition: &Definition, source: &str| {
            tests_unpublished_column(definition)
                || (!self.cyclic.contains(&definition.name) && self.deployed.embeds_tests(definition, source))
        };
        if let Some(before) = before.filter(|b| b.yaml == yaml) {
            let names = before.draft.as_ref().ok().map(|d| d.sql_file.as_str()).filter(|f| *f != path);
            let is_current = before.draft.as_ref().is_ok_and(|d| {
                d.embeds_tests == embeds(&d.definition, &d.source) && d.totals_window == self.deployed.totals_window(&d.definition)
            });
            if is_current && names.and_then(|f| project.file(f)) == before.sql.as_deref() {
                return before;
            }
        }
        let draft = project.draft(path, yaml, &self.defaults, &self.renderer, &self.planner, &embeds);
        let draft = draft.map(|draft| Arc::new(Draft { totals_window: self.deployed.totals_window(&draft.definition), ..draft }));
        let sql = draft.as_ref().ok().and_then(|d| sql_file(path, &d.definition.sql)).and_then(|f| project.file(&f)).map(str::to_owned);
        CachedDraft { yaml: yaml.to_owned(), sql, draft }
    }

    fn nodes(&mut self, graph: &mut Graph) -> Vec<Node> {
        self.done.retain(|name, _| graph.drafts.contains_key(name));
        self.resolved = 0;
        let mut nodes = Vec::new();
        for draft in graph.sorted() {
            let (name, file) = (draft.definition.name.clone(), draft.file.clone());
            if let Some(by) = graph.blockers(&draft) {
                nodes.push(Node { name, file, state: NodeState::Blocked(by) });
                continue;
            }
            if let Some(problem) = graph.missing(&draft) {
                graph.fail(name, &file, problem);
                continue;
            }
            let before = self.done.remove(&name);
            let done = self.one(draft.clone(), graph, before);
            let resolved = done.result.clone().and_then(|resolved| resolved.keeping_rows(self.deployed.counterparts(&draft.definition)));
            self.done.insert(name.clone(), done);
            match resolved.and_then(|found| opt_out::check_purpose(&draft, &found.artifact, graph).map(|()| found)) {
                Ok(Resolved { artifact, table }) => {
                    graph.known.insert(name.clone(), table);
                    nodes.push(Node { name, file, state: NodeState::Compiled(artifact) });
                }
                Err(problem) => graph.fail(name, &file, problem),
            }
        }
        nodes.append(&mut graph.failed);
        nodes
    }

    fn register(&mut self, known: &InputTable) -> Result<(), Problem> {
        self.planner.register(&known.table).map_err(|e| Problem::in_file("", e.message))
    }

    /// One definition whose inputs are all known: as it was compiled before, if it would be compiled the same.
    fn one(&mut self, draft: Arc<Draft>, graph: &Graph, before: Option<CachedArtifact>) -> CachedArtifact {
        let views = views::read_by(&draft, graph);
        let reads: BTreeSet<&String> = views.iter().chain([&draft]).flat_map(|reader| &reader.parsed.reads).collect();
        let mut inputs: Vec<_> = reads.into_iter().filter_map(|r| graph.known.get(r).cloned()).collect();
        inputs.extend(opt_out::tables(&inputs, graph));
        let same = |b: &CachedArtifact| {
            let same_views = b.views.iter().map(Arc::as_ptr).eq(views.iter().map(Arc::as_ptr));
            Arc::ptr_eq(&b.draft, &draft) && same_views && b.inputs.len() == inputs.len() && b.inputs.iter().zip(&inputs).all(alike)
        };
        if let Some(before) = before.as_ref().is_some_and(same).then_some(before).flatten() {
            return before;
        }
        self.resolved += 1;
        let registered = inputs.iter().try_for_each(|k| self.register(k));
        let result = registered.and_then(|()| self.resolve(&draft, &views, graph)).map(|(artifact, table)| Resolved { artifact, table });
        CachedArtifact { draft, views, inputs, result }
    }

    fn resolve(&mut self, draft: &Draft, views: &[Arc<Draft>], graph: &Graph) -> Result<(Arc<Artifact>, Arc<InputTable>), Problem> {
        let inlined = (!views.is_empty()).then(|| views::inline(draft, views, &self.planner)).transpose()?;
        let draft = inlined.as_ref().unwrap_or(draft);
        let filtered = opt_out::apply(draft, graph, &self.planner)?;
        let draft = filtered.as_ref().unwrap_or(draft);
        let (mut artifact, tags) = match draft.parsed.reads.contains(&draft.definition.name) {
            true => draft.compile_self_referencing(&mut self.planner, &graph.known)?,
            false => draft.compile(&self.planner, &graph.known)?,
        };
        check_exports(&draft.definition, &artifact.spec, &draft.file, &draft.yaml)?;
        artifact.warnings.extend(filtered.as_ref().and_then(|_| opt_out::warning(&artifact)));
        subject::assign(&mut artifact, draft, &self.planner, graph)?;
        let table =
            Table::create(TableId(0), TableKind::Derived, artifact.spec.clone()).map_err(|e| Problem::in_file(&draft.file, e.message))?;
        // What a merge publishes is folded over windows: its rows lie in none.
        let windows = artifact.window.as_ref().filter(|_| table.time_column.is_some()).map(|w| w.windows.clone());
        let known = Arc::new(InputTable {
            table,
            derived: true,
            windows,
            appended: artifact.driver.is_some(),
            tags,
            freshness: artifact.timing.freshness,
        });
        Ok((Arc::new(artifact), known))
    }
}

impl Project {
    /// Compiles all definitions. `cluster`: raw tables that exist; the project's own sources win over them.
    #[must_use]
    pub fn compile(&self, new_session: NewSession<'_>, cluster: &[Table]) -> Compiled {
        match Compiler::new(new_session) {
            Ok(mut compiler) => compiler.compile(self, cluster),
            Err(e) => Compiled { problems: vec![Problem::in_file("", e.message)], ..Compiled::default() },
        }
    }
}

/// The drafts with embedded tests on some cycle of the graph.
fn embedded_on_cycle(graph: &Graph) -> std::vec::IntoIter<Arc<Draft>> {
    let edges = graph.drafts.iter().map(|(name, draft)| (name.as_str(), draft.parsed.reads.iter().map(String::as_str).collect()));
    let members = graph.drafts.values().any(|draft| draft.embeds_tests).then(|| cycle(&edges.collect())).flatten().unwrap_or_default();
    members
        .into_iter()
        .filter_map(|name| graph.drafts.get(name))
        .filter(|draft| draft.embeds_tests)
        .cloned()
        .collect::<Vec<_>>()
        .into_iter()
}

/// Separates the roll-ups from the project's nodes. One that does not compile stays with the project if it blocks a definition.
fn split_off_rollups(nodes: Vec<Node>, graph: &Graph) -> (Vec<Node>, Vec<Node>) {
    let blocks = |node: &Node| node.artifact().is_none() && graph.drafts.values().any(|draft| draft.parsed.reads.contains(&node.name));
    nodes.into_iter().partition(|node| rollup::is_generated(&node.file) && !blocks(node))
}

fn alike((a, b): (&Arc<InputTable>, &Arc<InputTable>)) -> bool {
    Arc::ptr_eq(a, b) || a == b
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{EVENTS, session};

    fn project(edits: &[(&str, &str)]) -> Project {
        let table = |name: &str, sql: &str| format!("name: a.{name}\nkey: {{partition: [user_id]}}\nsql: {sql}\n");
        let mut files = BTreeMap::from([
            ("sources/events.yaml".to_owned(), EVENTS.to_owned()),
            ("derived/x.yaml".to_owned(), table("x", "x.sql")),
            ("derived/x.sql".to_owned(), "select user_id, cents from raw.events".to_owned()),
            ("derived/y.yaml".to_owned(), table("y", "select user_id, cents + {{ var.more }} as cents from a.x")),
            ("derived/z.yaml".to_owned(), table("z", "select user_id, cents from a.y")),
            ("stele.yaml".to_owned(), "variables: {more: 1}".to_owned()),
        ]);
        files.extend(edits.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())));
        Project::from_files(files)
    }

    /// How many tables an edit makes the compiler resolve; the outcome is that of a compiler that begins anew.
    fn resolved(edits: &[(&str, &str)]) -> usize {
        let mut compiler = Compiler::new(&session).unwrap();
        let _ = compiler.compile(&project(&[]), &[]);
        assert_eq!(compiler.resolved(), 3);
        let after = project(edits);
        assert_eq!(compiler.compile(&after, &[]), after.compile(&session, &[]));
        compiler.resolved()
    }

    #[test]
    fn only_what_an_edit_reaches_is_compiled_anew() {
        assert_eq!(resolved(&[]), 0);
        assert_eq!(resolved(&[("derived/x.sql", "select user_id, cents * 2 as cents from raw.events")]), 1, "the schema stays");
        assert_eq!(
            resolved(&[("derived/x.sql", "select user_id, cents, device from raw.events")]),
            2,
            "y reads another table now, z does not"
        );
        assert_eq!(resolved(&[("derived/x.sql", "select user_id, cents::text as cents from raw.events")]), 2, "y is wrong now, z blocked");
        assert_eq!(resolved(&[("stele.yaml", "variables: {more: 2}")]), 3, "a variable may be anywhere");
        assert_eq!(resolved(&[("sources/events.yaml", &EVENTS.replace("1h", "2h"))]), 1);
        assert_eq!(resolved(&[("derived/x.sql", "selec")]), 0);
    }

    #[test]
    fn what_was_wrong_is_right_after_the_edit_that_repairs_it() {
        let mut compiler = Compiler::new(&session).unwrap();
        let broken = compiler.compile(&project(&[("derived/x.sql", "select user_id, cent from raw.events")]), &[]);
        assert_eq!((broken.artifacts().count(), broken.problems().count()), (0, 1));
        assert_eq!(compiler.compile(&project(&[]), &[]), project(&[]).compile(&session, &[]));
    }

    #[test]
    fn variables_belong_to_an_environment() {
        let settings = "variables: {more: 1}\nenvironments:\n  prod: {variables: {more: 2}}\n  dev: {variables: {more: 3}}\n";
        let mut compiler = Compiler::new(&session).unwrap();
        for (environment, more) in [("", 2), ("dev", 3), ("other", 1), ("prod", 2)] {
            let compiled = compiler.compile(&project(&[("stele.yaml", settings)]).in_environment(environment), &[]);
            let sql = &compiled.artifacts().find(|a| a.name == "a.y").unwrap().sql;
            assert!(sql.contains(&format!("cents + {more}")), "{environment}: {sql}");
        }
        let wrong = project(&[("stele.yaml", &settings.replace("dev", "Dev"))]).variables().unwrap_err();
        assert!(wrong.line == 4 && wrong.message.contains("lower case"), "{wrong}");
    }
}
