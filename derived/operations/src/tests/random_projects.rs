//! Randomized test of the semantics of derived tables, with random projects and random changes.
//!
//! At every publish, a window equals its SQL at the input versions that its run recorded. Once the runner is idle, each table equals
//! its SQL over all of its inputs.
//!
//! `STELE_SEED` runs one seed, and `STELE_SEEDS` sets the number of seeds. A failure prints its seed. Projects have three levels,
//! or three to six with `STELE_TEST_LONG=1`.

use super::grammar::{COMPLETE_UNTIL, Defined, files, project};
use super::harness::start_runner;
use super::harness::{DEADLINE, Event, World, size};
use common::ids::Seq;
use common::time::Micros;
use common::version::VersionMap;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::util::display::array_value_to_string;
use derived::artifact::{Artifact, Strategy};
use derived::definition::fold::{MergeRules, Rule};
use protocol::catalog::RunRecord;
use protocol::environment::split;
use query::distributed::Tasks;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use runner::publish::gates;
use runner::publish::gates::Step;
use runner::report::string_enums::TableState;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::num::NonZeroUsize;

/// The default seeds. The short form runs only the first.
const SEEDS: [u64; 2] = [3, 4];
/// Each seed has them all, in an order of its own; after each all is compared.
const DISRUPTIONS: [Disruption; 5] = [Disruption::Nothing, Disruption::Variable, Disruption::Form, Disruption::Stop, Disruption::Crash];

/// What happens beside changes of rows.
#[derive(Clone, Copy, Debug)]
enum Disruption {
    Nothing,
    /// One gets another value.
    Variable,
    /// A table gets another column: it is built beside the one that serves, and takes its place.
    Form,
    /// The runner is stopped in the middle of whatever it does.
    Stop,
    /// The runner is gone at some step of a run.
    Crash,
}

/// Versions of tables by their names.
type Versions = BTreeMap<String, u64>;

/// What the runs of a table have made of it so far.
#[derive(Default)]
struct History {
    version: u64,
    /// Of a merge: what its SQL gave in the last run of each window, as `day|user|…`.
    parts: BTreeSet<String>,
}

fn seeds() -> Vec<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    match (number("STELE_SEED"), number("STELE_SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, Some(many)) => (0..many).collect(),
        (None, None) => SEEDS[..size(1, SEEDS.len())].to_vec(),
    }
}

/// What is compared of one table.
struct Oracle<'a> {
    world: &'a World,
    artifact: Artifact,
}

impl Oracle<'_> {
    fn of<'a>(world: &'a World, name: &str) -> Oracle<'a> {
        let catalog = world.cluster.catalog();
        let definition = catalog.definition(name).unwrap();
        Oracle { world, artifact: Artifact::from_document(&definition.document).unwrap() }
    }

    fn columns(&self) -> String {
        let spec = &self.artifact.spec;
        let published = spec.key.iter().filter(|p| !p.hidden).map(|p| &p.name).chain(spec.columns.iter().map(|c| &c.name));
        published.map(|name| format!("\"{name}\"")).collect::<Vec<_>>().join(", ")
    }

    /// Rows of a query with these tables at these versions, sorted.
    async fn rows(&self, sql: &str, versions: &Versions) -> Vec<String> {
        let pin = |(name, version): (&String, &u64)| (self.world.cluster.table(name).unwrap().id, VersionMap::whole(Seq(*version)));
        let context = self.world.sql.context(versions.iter().map(pin).collect::<HashMap<_, _>>()).unwrap();
        let batches =
            context.sql(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}")).collect().await.unwrap_or_else(|e| panic!("{sql}: {e}"));
        let row =
            |b: &RecordBatch, row: usize| b.columns().iter().map(|c| array_value_to_string(c, row).unwrap()).collect::<Vec<_>>().join("|");
        let mut rows: Vec<_> = batches.iter().flat_map(|b| (0..b.num_rows()).map(|i| row(b, i))).collect();
        rows.sort();
        rows
    }

    /// What the table holds.
    fn is(&self) -> String {
        format!("select {} from {}", self.columns(), self.artifact.name)
    }

    /// What its SQL gives; of a merge, the rows to fold.
    fn means(&self) -> String {
        let day = if matches!(self.artifact.strategy, Strategy::Merge(_)) { "day, " } else { "" };
        format!("select {day}{} from ({}) q", self.columns(), self.artifact.sql)
    }

    /// The value of the time column at which a window begins.
    fn time(&self, at: Micros) -> String {
        let window = self.artifact.window.as_ref().unwrap();
        let form = if window.date { "2026-01-01" } else { "2026-01-01T00:00:00" };
        window.time_value(at).to_rfc3339().chars().take(form.len()).collect()
    }

    fn inside(&self, (start, end): (Micros, Micros), of: &str) -> String {
        let window = self.artifact.window.as_ref().unwrap();
        let (name, ty) = (&window.time_column, if window.date { "date" } else { "timestamp" });
        format!("{of} where \"{name}\" >= {ty} '{}' and \"{name}\" < {ty} '{}'", self.time(start), self.time(end))
    }

    /// What a run has published, or has found to be there already, against its SQL at the versions that it recorded.
    async fn check_run(&self, run: &RunRecord, past: &mut History) {
        let inputs: Versions =
            run.inputs.iter().map(|i| i.split_once('@').unwrap()).map(|(n, v)| (split(n).1, v.parse().unwrap())).collect();
        let own = Versions::from([(self.artifact.name.clone(), past.version)]);
        let what =
            format!("{} {} at version {} ({}; {}): {}", run.table, run.status, past.version, run.reason, run.path, self.artifact.sql);
        if let Strategy::Merge(rules) = &self.artifact.strategy {
            self.replace_parts(run, &inputs, &mut past.parts).await;
            assert_eq!(self.rows(&self.is(), &own).await, folded(rules, &past.parts), "{what}");
        } else if self.artifact.window.is_none() {
            assert_eq!(self.rows(&self.is(), &own).await, self.rows(&self.means(), &inputs).await, "{what}");
        } else {
            for &range in run.windows.ranges() {
                let (is, means) = (self.inside(range, &self.is()), self.inside(range, &self.means()));
                assert_eq!(self.rows(&is, &own).await, self.rows(&means, &inputs).await, "{} to {} of {what}", range.0, range.1);
            }
        }
    }

    /// The rows of a merge are made of all windows, each at the versions of its own last run.
    async fn replace_parts(&self, run: &RunRecord, inputs: &Versions, parts: &mut BTreeSet<String>) {
        for &range in run.windows.ranges() {
            // A row begins with its day, and so sorts just behind it.
            let days = self.time(range.0)..self.time(range.1);
            parts.retain(|row| !days.contains(row));
            parts.extend(self.rows(&self.inside(range, &self.means()), inputs).await);
        }
    }

    /// What the table holds, against its SQL over all of its inputs.
    async fn check_now(&self, what: &str) {
        let newest = Versions::new();
        let (is, given) = (self.rows(&self.is(), &newest).await, self.rows(&self.means(), &newest).await);
        let means = match &self.artifact.strategy {
            Strategy::Merge(rules) => folded(rules, &given.into_iter().collect()),
            _ => given,
        };
        assert_eq!(is, means, "{} {what}: {}", self.artifact.name, self.artifact.sql);
    }
}

/// What a merge shows of rows `day|user|…` of numbers, one a user and day; sorted.
fn folded(rules: &MergeRules, rows: &BTreeSet<String>) -> Vec<String> {
    let mut users: BTreeMap<&str, Vec<Vec<i64>>> = BTreeMap::new();
    for row in rows {
        let values: Vec<_> = row.split('|').collect();
        users.entry(values[1]).or_default().push(values[2..].iter().map(|v| v.parse().unwrap()).collect());
    }
    let shown = |(user, days): (&str, Vec<Vec<i64>>)| {
        let columns = rules.columns.iter().enumerate().map(|(at, c)| fold(c.rule, days.iter().map(|day| day[at])).to_string());
        format!("{user}|{}", columns.collect::<Vec<_>>().join("|"))
    };
    users.into_iter().map(shown).collect()
}

fn fold(rule: Rule, mut values: impl DoubleEndedIterator<Item = i64>) -> i64 {
    match rule {
        Rule::First => values.next().unwrap(),
        Rule::Latest | Rule::Coalesce => values.next_back().unwrap(),
        Rule::Min => values.min().unwrap(),
        Rule::Max => values.max().unwrap(),
        Rule::Sum => values.sum(),
        Rule::Count => i64::try_from(values.count()).unwrap(),
    }
}

/// A project under way.
struct Scenario {
    world: World,
    /// The name of its runners, which those of no other test have: gates go by it.
    runner: String,
    tables: Vec<Defined>,
    events: BTreeMap<(String, i64, i64), Event>,
    /// Of the last event that had to be a new one.
    last_id: i64,
    checked: BTreeSet<u64>,
    past: BTreeMap<String, History>,
    random: StdRng,
}

impl Scenario {
    async fn begin(seed: u64, tasks: Tasks) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let levels = random.random_range(3..=6);
        let levels = size(3, levels);
        let mut scenario = Self {
            world: World::new().await,
            runner: format!("meaning {seed} {}", matches!(tasks, Tasks::Forced(_))),
            tables: project(&mut random, levels),
            events: BTreeMap::new(),
            last_id: 100,
            checked: BTreeSet::new(),
            past: BTreeMap::new(),
            random,
        };
        scenario.world.sql.set_distribution(tasks);
        scenario.restart().await;
        let first = (0..40).map(|_| scenario.event()).collect();
        scenario.put(first).await;
        scenario.log(20).await;
        let users: Vec<_> = (0..4).map(|u| (format!("u{u}"), Some(format!("c{}", u % 3)))).collect();
        scenario.world.put_users(&users).await;
        scenario.world.complete_until(COMPLETE_UNTIL).await;
        scenario.apply().await;
        scenario
    }

    fn event(&mut self) -> Event {
        let random = &mut self.random;
        (format!("u{}", random.random_range(0..5)), random.random_range(0..24 * 9), random.random_range(0..20), random.random_range(0..8))
    }

    /// One that takes the place of no other.
    fn new_event(&mut self) -> Event {
        let (user, hour, _, n) = self.event();
        self.last_id += 1;
        (user, hour, self.last_id, n)
    }

    async fn log(&mut self, rows: usize) {
        let new: Vec<_> = (0..rows).map(|_| self.new_event()).collect();
        self.world.put_into("raw.log", &new).await;
    }

    async fn put(&mut self, events: Vec<Event>) {
        self.world.put(&events).await;
        self.events.extend(events.into_iter().map(|e| ((e.0.clone(), e.1, e.2), e)));
    }

    async fn apply(&self) {
        let files = files(&self.tables);
        self.world.apply(&files.iter().map(|(p, t)| (p.as_str(), t.as_str())).collect::<Vec<_>>()).await;
    }

    fn pick(&mut self) -> Option<Event> {
        let at = self.random.random_range(0..self.events.len().max(1));
        self.events.values().nth(at).cloned()
    }

    /// Some changes of rows, while runs of earlier ones may be under way.
    async fn change(&mut self) {
        for _ in 0..self.random.random_range(1..4) {
            match self.random.random_range(0..10) {
                0..=2 => {
                    let late = (0..self.random.random_range(1..5)).map(|_| self.event()).collect();
                    self.put(late).await;
                }
                3 | 4 => {
                    let corrected: Vec<_> = self.pick().into_iter().map(|e| (e.0, e.1, e.2, e.3 + 1)).collect();
                    self.put(corrected).await;
                }
                5 | 6 => {
                    let Some(gone) = self.pick() else { continue };
                    self.world.delete(std::slice::from_ref(&gone)).await;
                    self.events.remove(&(gone.0, gone.1, gone.2));
                }
                7 => {
                    let country = self.random.random_bool(0.8).then(|| format!("c{}", self.random.random_range(0..4)));
                    self.world.put_users(&[(format!("u{}", self.random.random_range(0..5)), country)]).await;
                }
                _ => self.log(2).await,
            }
        }
    }

    /// Changes of rows with an upset. All runs so far are checked, so definitions may change.
    async fn step(&mut self, disruption: Disruption) {
        let at = self.random.random_range(0..self.tables.len());
        match disruption {
            Disruption::Variable => {
                self.tables[at].vary(&mut self.random);
                self.apply().await;
            }
            Disruption::Form => self.reshape(at).await,
            Disruption::Nothing | Disruption::Stop | Disruption::Crash => {}
        }
        self.change().await;
        match disruption {
            Disruption::Stop => self.restart().await,
            Disruption::Crash => self.crash().await,
            Disruption::Nothing | Disruption::Variable | Disruption::Form => {}
        }
    }

    /// No rows change meanwhile: runs name their tables, and none may mean the one that has lost its name by the time it is checked.
    async fn reshape(&mut self, at: usize) {
        let name = format!("test.{}", self.tables[at].name);
        let old = self.world.cluster.table(&name).unwrap().id;
        self.tables[at].reshape();
        self.apply().await;
        self.world.fresh().await;
        assert_ne!(self.world.cluster.table(&name).unwrap().id, old, "{name} was not replaced");
    }

    async fn restart(&mut self) {
        if let Some(runner) = self.world.runner.take() {
            runner.stop().await;
        }
        self.world.runner = Some(start_runner(self.world.cluster.clone(), self.world.sql.clone(), self.runner.clone()));
    }

    async fn crash(&mut self) {
        let step = [Step::Claimed, Step::Staged, Step::Published][self.random.random_range(0..3)];
        let there = gates::stop(&self.runner, step);
        // So that there is a run.
        let event = self.new_event();
        self.put(vec![event]).await;
        drop(there.await.unwrap());
        // Others go as far as they can: a claim whose answer nobody gets would have to end by its time.
        while self.busy().await > 1 {}
        self.world.runner = None;
        self.restart().await;
    }

    /// Tables that run, or are about to.
    async fn busy(&self) -> usize {
        let status = self.world.runner().current(DEADLINE).await;
        status.tables.iter().filter(|t| matches!(t.state, TableState::Due | TableState::Running)).count()
    }

    async fn settle(&mut self, what: &str) {
        self.world.fresh().await;
        for run in self.world.runs().await {
            if matches!(run.status.as_str(), "published" | "unchanged") && self.checked.insert(run.run.0) {
                self.check(&run).await;
            }
        }
        for table in &self.tables {
            Oracle::of(&self.world, &format!("test.{}", table.name)).check_now(what).await;
        }
    }

    /// Takes runs in their order: one that changes nothing names no version, and means that of the one before.
    async fn check(&mut self, run: &RunRecord) {
        // What was built beside production has taken its place by now.
        let name = split(&run.table).1;
        let past = self.past.entry(name.clone()).or_default();
        match run.version.0 {
            0 => {}
            1 => *past = History { version: 1, parts: BTreeSet::new() },
            version => past.version = version,
        }
        Oracle::of(&self.world, &name).check_run(run, past).await;
    }
}

/// Names the seed of a test that fails.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("this was STELE_SEED={}{}", self.0, size("", " STELE_TEST_LONG=1"));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_every_publish_a_window_equals_its_sql_and_in_the_end_each_table_a_rebuild() {
    run_scenarios(Tasks::Auto).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_holds_when_every_run_is_partitioned() {
    run_scenarios(Tasks::Forced(NonZeroUsize::new(3).unwrap())).await;
}

async fn run_scenarios(tasks: Tasks) {
    for seed in seeds() {
        let _named = Seed(seed);
        let deadline = DEADLINE * 2;
        let all = async {
            let mut scenario = Scenario::begin(seed, tasks).await;
            scenario.settle("at first").await;
            let mut disruptions = DISRUPTIONS;
            disruptions.shuffle(&mut scenario.random);
            for disruption in disruptions {
                scenario.step(disruption).await;
                scenario.settle(&format!("after {disruption:?} of seed {seed}")).await;
            }
        };
        tokio::time::timeout(deadline, all).await.unwrap_or_else(|_| panic!("seed {seed} does not settle"));
    }
}
