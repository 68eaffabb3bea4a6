//! Random DAGs under a stream, with a runner that sees the cuts late, and with crashes, pauses, backfills and redefinitions.
//!
//! Each version carries the values of all raw tables and clocks behind it. It is consistent if it has one value for each.

use super::*;
use rand::prelude::*;
use std::collections::VecDeque;

const TICK: i64 = 50_000;
const RAW: u64 = 2;

type Origins = BTreeSet<(Track, i64)>;

#[derive(Default)]
struct Table {
    cost: i64,
    /// The end, the cut and the result of its run.
    run: Option<(i64, CutId, Origins, Contents)>,
    versions: Vec<Origins>,
    is_paused: bool,
}

struct World {
    rng: StdRng,
    now: i64,
    entries: u64,
    cuts: Cuts,
    /// What the runner sees, up to two ticks late.
    seen: VecDeque<Cuts>,
    tables: BTreeMap<TableId, Table>,
}

fn is_consistent(origins: &Origins) -> bool {
    origins.iter().zip(origins.iter().skip(1)).all(|(a, b)| a.0 != b.0)
}

impl World {
    fn new(seed: u64, size: u64) -> Self {
        let (cuts, seen, tables) = Default::default();
        let mut world = Self { rng: StdRng::seed_from_u64(seed), now: 1, entries: 0, cuts, seen, tables };
        for id in RAW..RAW + size {
            let cost = *[1, 1, 2, 4, 6, 10].choose(&mut world.rng).unwrap();
            world.tables.insert(TableId(id), Table { cost, versions: vec![Origins::new()], ..Table::default() });
            world.define(TableId(id));
        }
        world
    }

    fn define(&mut self, table: TableId) {
        let inputs: BTreeSet<_> = (0..self.rng.random_range(1..=3)).map(|_| TableId(self.rng.random_range(0..table.0))).collect();
        let has_clock = self.rng.random_bool(0.2);
        let target_lag = self.rng.random_bool(0.3).then_some(Duration::from_millis(200));
        self.declare(table, Dependencies { inputs: inputs.into_iter().collect(), has_clock, target_lag, ..Dependencies::default() });
    }

    fn declare(&mut self, table: TableId, dependencies: Dependencies) {
        // The master refuses what was planned for other definitions.
        self.tables.get_mut(&table).unwrap().run = None;
        self.entry(|cuts, _| cuts.aim(table, None));
        self.seen.clear();
        self.propose(Proposal { declared: vec![(table, dependencies)], versions: self.writes(0..RAW), ..Proposal::default() });
    }

    fn writes(&self, tables: Range<u64>) -> Vec<(TableId, VersionMap)> {
        tables.map(|id| (TableId(id), VersionMap::whole(Seq(self.now as u64)))).collect()
    }

    fn entry(&mut self, change: impl FnOnce(&mut Cuts, Cut)) {
        self.entries += 1;
        change(&mut self.cuts, Cut { id: self.entries, time: Micros(self.now * TICK) });
        self.cuts.place_holds();
    }

    fn propose(&mut self, proposal: Proposal) {
        self.entry(|cuts, next| cuts.propose(&proposal, next));
    }

    fn origins(&self, span: &Span) -> Origins {
        let version = span.contents.version.single().unwrap().0;
        match span.track {
            Track::Rows(table) if table.0 >= RAW => self.tables[&table].versions[version as usize].clone(),
            Track::Rows(_) => [(span.track, version as i64)].into(),
            _ => [(Track::Clock(TableId(0)), span.time.unwrap().0)].into(),
        }
    }

    fn step(&mut self, has_writes: bool) {
        self.now += 1;
        if has_writes {
            let tables = if self.rng.random_bool(0.1) { 0..RAW } else { 0..1 };
            self.propose(Proposal { versions: self.writes(tables), ..Proposal::default() });
        }
        self.seen.push_front(self.cuts.clone());
        self.seen.truncate(self.rng.random_range(1..=3));
        let seen = self.seen.back().unwrap().clone();
        let resting = seen.resting(Micros(self.now * TICK), &|_| false);
        for node in seen.nodes.values() {
            self.finish(node.table);
            // A runner sees its own commands.
            if node.pending.is_some()
                && !resting.contains(&node.table)
                && node.pending == self.cuts.nodes[&node.table].pending
                && self.tables[&node.table].run.is_none()
            {
                self.start(&seen, node);
            }
        }
    }

    fn start(&mut self, seen: &Cuts, node: &Node) {
        let Some(cut) = seen.target(node) else { return };
        let spans: Vec<_> = node.tracks().map(|track| seen.at(track, cut).unwrap()).collect();
        let origins: Origins = spans.iter().flat_map(|span| self.origins(span)).collect();
        let mut contents =
            Contents { stalled: spans.iter().flat_map(|span| span.contents.stalled.clone()).collect(), ..Contents::default() };
        assert!(!contents.is_exact() || is_consistent(&origins), "{origins:?}");
        let table = self.tables.get_mut(&node.table).unwrap();
        if table.is_paused || table.versions.last() == Some(&origins) {
            contents.stalled.extend(table.is_paused.then(|| (node.table.to_string(), RangeSet::all())));
            contents.version = VersionMap::whole(Seq(table.versions.len() as u64 - 1));
            self.propose(Proposal { reached: vec![Reached { table: node.table, cut, contents }], ..Proposal::default() });
        } else {
            table.run = Some((self.now + table.cost, cut, origins, contents));
            self.entry(|cuts, _| cuts.aim(node.table, Some(cut)));
        }
    }

    fn finish(&mut self, id: TableId) {
        let table = self.tables.get_mut(&id).unwrap();
        let Some((_, cut, origins, contents)) = table.run.take_if(|run| run.0 <= self.now) else { return };
        let contents = Contents { version: VersionMap::whole(Seq(table.versions.len() as u64)), ..contents };
        table.versions.push(origins);
        self.entry(|cuts, next| {
            cuts.publish(id, next);
            cuts.reach(&Reached { table: id, cut, contents });
        });
    }

    fn any_table(&mut self) -> TableId {
        TableId(RAW + self.rng.random_range(0..self.tables.len() as u64))
    }

    fn fault(&mut self) {
        let id = self.any_table();
        let table = self.tables.get_mut(&id).unwrap();
        match self.rng.random_range(0..20) {
            0 | 1 if table.run.take().is_some() => self.entry(|cuts, _| cuts.aim(id, None)),
            2 => table.is_paused = !table.is_paused,
            3 => self.propose(Proposal { outdated: vec![id], ..Proposal::default() }),
            4 => self.define(id),
            _ => {}
        }
    }

    /// Whether the tables have a common cut. If not, it is asked for.
    fn read(&mut self, tables: &[TableId], min_cut: CutId) -> bool {
        let found = self.cuts.read(tables, ReadBounds { began: Micros(self.now * TICK), min_cut, min_versions: &BTreeMap::new() });
        let origins = found.spans.values().filter(|span| span.contents.is_exact()).flat_map(|span| self.origins(span));
        assert!(is_consistent(&origins.filter(|(track, _)| matches!(track, Track::Rows(_))).collect()));
        if found.spans.len() < tables.len() {
            self.propose(Proposal { read: tables.to_vec(), ..Proposal::default() });
        }
        found.spans.len() == tables.len()
    }

    /// The ticks of the longest chain of runs up to a table, with the runner's delays.
    fn critical_path(&self, table: TableId) -> i64 {
        let Some(node) = self.cuts.node(table) else { return 0 };
        self.tables[&table].cost + 2 + node.dependencies.inputs.iter().map(|input| self.critical_path(*input)).max().unwrap()
    }
}

#[test]
fn random_dags_stay_consistent_and_make_progress() {
    for seed in 0..std::env::var("STELE_CUT_HISTORIES").map_or(200, |count| count.parse().unwrap()) {
        let mut world = World::new(seed, 3 + seed % 8);
        let all: Vec<TableId> = world.tables.keys().copied().collect();
        for _ in 0..40 {
            world.fault();
            world.step(true);
        }
        world.read(&all, 0);
        world.tables.values_mut().for_each(|table| table.is_paused = false);
        let (cut, limit) = (world.cuts.newest(), 5 * all.iter().map(|table| world.critical_path(*table)).max().unwrap());
        let mut until = |what: &str, has_writes: bool, is_done: &dyn Fn(&mut World) -> bool| {
            let done = (0..limit).any(|_| {
                world.step(has_writes);
                is_done(&mut world)
            });
            assert!(done, "seed {seed}: {what}: {:#?}", world.cuts.nodes);
        };
        until("a table starves", true, &|world| world.cuts.nodes.values().all(|node| node.pending.is_none_or(|pending| pending > cut)));
        until("a read starves", true, &|world| world.read(&all, cut));
        until("the DAG does not settle", false, &|world| world.cuts.nodes.values().all(|node| node.pending.is_none()));
        assert!(world.cuts.nodes.values().all(|node| node.hold.is_none() && node.stops.is_empty()), "seed {seed}");
    }
}

#[test]
fn an_endless_table_delays_only_its_descendants_and_keeps_few_cuts() {
    let mut world = World::new(0, 5);
    for (table, cost, inputs) in [(2, 1 << 40, vec![0]), (3, 1, vec![0]), (4, 3, vec![0]), (5, 1, vec![3, 4]), (6, 1, vec![2, 5])] {
        world.tables.get_mut(&TableId(table)).unwrap().cost = cost;
        world.declare(TableId(table), Dependencies { inputs: inputs.into_iter().map(TableId).collect(), ..Dependencies::default() });
    }
    (0..1000).for_each(|_| world.step(true));
    let now = Micros(world.now * TICK);
    assert!(world.cuts.stands_for(TableId(5), now).unwrap().0 > now.0 - 25 * TICK);
    assert_eq!(world.cuts.awaited(&world.cuts.nodes[&TableId(6)]), Some(TableId(2)));
    assert!(world.cuts.list.len() < 60 && world.cuts.spans.len() < 250, "{} {}", world.cuts.list.len(), world.cuts.spans.len());
}

#[test]
fn a_read_does_not_go_below_a_floor() {
    let (mut world, tables) = (World::new(0, 2), [TableId(2), TableId(3)]);
    tables.iter().for_each(|table| world.declare(*table, Dependencies { inputs: vec![TableId(0)], ..Dependencies::default() }));
    (0..20).for_each(|_| world.step(false));
    world.tables.get_mut(&tables[1]).unwrap().cost = 30;
    (0..20).for_each(|tick| world.step(tick == 0));
    assert!(world.read(&tables, 0));
    world.propose(Proposal { read_floors: vec![(tables[0], Seq(2))], ..Proposal::default() });
    assert!(!world.read(&tables, 0));
    (0..20).for_each(|_| world.step(false));
    assert!(world.read(&tables, 0));
}

#[test]
fn ancestors_follow_the_strictest_target_lag() {
    let mut world = World::new(0, 5);
    for (table, seconds, inputs) in
        [(2, None, vec![0]), (3, None, vec![0]), (4, Some(20), vec![2, 3]), (5, Some(4), vec![3]), (6, None, vec![0])]
    {
        world.tables.get_mut(&TableId(table)).unwrap().cost = 1;
        let (inputs, target_lag) = (inputs.into_iter().map(TableId).collect(), seconds.map(Duration::from_secs));
        world.declare(TableId(table), Dependencies { inputs, target_lag, ..Dependencies::default() });
    }
    let lag = |world: &World, table| world.now - world.cuts.stands_for(TableId(table), Micros(world.now * TICK)).unwrap().0 / TICK;
    (0..30).for_each(|_| world.step(true));
    for _ in 0..1000 {
        world.step(true);
        assert!(lag(&world, 4) <= 400 && lag(&world, 5) <= 80 && lag(&world, 6) <= 20);
    }
    let runs = [2, 3, 4, 5, 6].map(|table| world.tables[&TableId(table)].versions.len());
    assert!(runs[0] < 40 && runs[1] < 120 && runs[2] < 12 && runs[3] < 40 && runs[4] > 200, "{runs:?}");
    assert!(lag(&world, 4) > 30);
    world.propose(Proposal { wanted: vec![TableId(4)], ..Proposal::default() });
    (0..30).for_each(|_| world.step(false));
    assert_eq!(lag(&world, 4), 0);
}
