//! Property test: random queries give the same rows on the server as on in-memory tables, in every storage state.
//!
//! The expected rows come from the generator alone. `STELE_TEST_SEED` chooses the first seed, `STELE_TEST_SEEDS` the number of
//! seeds, and `STELE_TEST_QUERIES` the random queries for each table and state.
//!
//! The short form stops after the first flush, unless one of the seed variables is set.

mod derived;
mod hidden;
mod oracle;
mod queries;
mod raw;
mod stored;
mod values;

use self::derived::DerivedTable;
use crate::support::{Cluster, Finished, Role, cpu, is_long, wait_for};
use oracle::Oracle;
use queries::{Queries, Relation};
use rand::SeedableRng;
use rand::rngs::StdRng;
use raw::RawTable;
use serde_json::json;
use storage::format::SstableName;
use stored::Stored;
use values::{COLUMNS, Generator};

/// Enough for a run to stage SSTables of several blocks in each of two time slices.
const BULK_ROWS: usize = 4_000;
/// Few enough for a run to be staged in the log.
const SMALL_ROWS: usize = 150;
/// Size-tiered compaction merges four SSTables.
const FLUSHES_TO_COMPACT: usize = 3;

#[test]
fn queries_match_in_memory_tables_in_every_storage_state() {
    cpu::heavy();
    let every_state = is_long() || ["STELE_TEST_SEED", "STELE_TEST_SEEDS"].into_iter().any(|name| std::env::var_os(name).is_some());
    let first = setting("STELE_TEST_SEED", 1);
    for seed in first..first + setting("STELE_TEST_SEEDS", 1) {
        // The harness shows this when the test fails.
        println!("reproduce with STELE_TEST_SEED={seed}");
        let mut world = World::new(seed);
        world.in_memtables();
        world.flushed();
        if every_state {
            let bulk = world.bulk_loaded();
            world.compacted(&bulk);
            world.split();
        }
    }
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|e| panic!("{name}={text}: {e}")))
}

struct World {
    seed: u64,
    cluster: Cluster,
    random: Generator,
    raw: Vec<RawTable>,
    derived: Vec<DerivedTable>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Generator::new(StdRng::seed_from_u64(seed));
        let (cluster, raw, derived) = (Cluster::up(), raw::tables(&mut random), derived::tables(&mut random));
        let world = Self { seed, cluster, random, raw, derived };
        for table in &world.raw {
            println!("{}", table.spec);
            world.post("/v1/tables", &table.spec);
        }
        world
    }

    fn in_memtables(&mut self) {
        self.insert(SMALL_ROWS);
        self.derived.iter().for_each(|table| println!("{}", table.definition));
        let files: serde_json::Value =
            self.derived.iter().map(|t| (format!("derived/{}.yaml", t.name), t.definition.to_string())).collect();
        self.post("/v1/derived/apply", &json!({ "files": files }));
        self.wait_fresh();
        self.write_round();
        for (table, stored) in self.stored() {
            assert!(stored.live().is_empty(), "{table} has left the memtable");
        }
        self.check("memtable");
    }

    fn flushed(&mut self) {
        self.flush();
        for (table, stored) in self.stored() {
            assert!(!stored.live().is_empty(), "{table} is not flushed");
        }
        self.check("flushed");
    }

    /// Returns an SSTable of each table that a compaction must replace. That of a derived table was staged by a run.
    fn bulk_loaded(&mut self) -> Vec<SstableName> {
        self.while_paused(|world| world.insert(BULK_ROWS));
        let sstable = |(table, stored): &(String, Stored)| match table.starts_with("raw.") {
            true => stored.live()[0],
            false => wait_for(&format!("a staged SSTable of {table}"), || stored.staged()),
        };
        let sstables = self.stored().iter().map(sstable).collect();
        self.check("bulk-loaded");
        sstables
    }

    fn compacted(&mut self, bulk: &[SstableName]) {
        for round in 0..FLUSHES_TO_COMPACT {
            self.write_round();
            if round == 1 {
                self.check("memtable over several SSTables");
            }
            self.flush();
        }
        for ((table, stored), input) in self.stored().iter().zip(bulk) {
            wait_for(&format!("a compaction of {table}"), || (!stored.live().contains(input)).then_some(()));
        }
        self.check("compacted");
    }

    /// Both halves of a split tablet read the same SSTables, each only its own part of them.
    fn split(&mut self) {
        let http = self.cluster.http();
        for (table, stored) in self.stored() {
            wait_for(&format!("a split of {table}"), || {
                // The request is refused while too many procedures run.
                http.post("/v1/admin/procedures", &json!({"procedure": "split", "tablet": stored.tablet})).unwrap();
                (http.get(&format!("/v1/tables/{table}"))["tablets"] == 2).then_some(())
            });
        }
        self.check("split");
    }

    fn insert(&mut self, rows: usize) {
        let http = self.cluster.http();
        self.raw.iter_mut().for_each(|table| table.insert(&http, &mut self.random, rows));
    }

    /// Inserts, overwrites and deletes rows of each raw table.
    fn write_round(&mut self) {
        self.while_paused(|world| {
            let http = world.cluster.http();
            for table in &mut world.raw {
                table.delete_range(&http, &mut world.random);
                table.mutate(&http, &mut world.random, SMALL_ROWS / 3);
            }
            world.insert(SMALL_ROWS / 3);
        });
    }

    /// Lets each derived table take all of these writes in one run.
    fn while_paused(&mut self, write: impl FnOnce(&mut Self)) {
        let order =
            |world: &Self, verb: &str| world.derived.iter().for_each(|t| world.post(&format!("/v1/derived/{}/{verb}", t.name), &json!({})));
        order(self, "pause");
        write(self);
        order(self, "resume");
        self.wait_fresh();
    }

    /// A clean shutdown flushes every memtable.
    fn flush(&mut self) {
        self.cluster.end(Role::TabletServer);
        self.cluster.restart(Role::TabletServer);
        self.cluster.wait_ready();
    }

    fn wait_fresh(&self) {
        Finished::of(&mut self.cluster.stele(&["derived", "status", "--wait"])).ok();
    }

    fn post(&self, path: &str, body: &serde_json::Value) {
        let (status, answer) = self.cluster.http().post(path, body).unwrap();
        assert!(status < 300 && answer.get("problems").is_none(), "{path}: {status} {answer}");
    }

    fn stored(&self) -> Vec<(String, Stored)> {
        let names = self.raw.iter().map(|table| table.name).chain(self.derived.iter().map(|table| table.name.as_str()));
        names.map(|name| (name.to_owned(), Stored::of(&self.cluster, name))).collect()
    }

    /// Loads the expected rows into the oracle.
    fn relations(&self, oracle: &Oracle) -> Vec<Relation> {
        let mut relations = Vec::new();
        for table in &self.raw {
            oracle.add(table.name, table.expected());
            let columns = COLUMNS.iter().map(|(name, _)| (*name).to_owned()).collect();
            relations.push(Relation { name: table.name.into(), columns, key: table.key.clone(), has_attributes: true });
        }
        for table in &self.derived {
            let columns = oracle.add_result(&table.name, &table.expected, &table.key);
            relations.push(Relation { name: table.name.clone(), columns, key: table.key.clone(), has_attributes: false });
        }
        relations
    }

    fn check(&mut self, state: &str) {
        let (oracle, mut failures, mut rows) = (Oracle::new(&self.cluster.url()), Vec::new(), Vec::new());
        for table in self.relations(&oracle) {
            let mut queries = Queries { random: &mut self.random, table: &table };
            let mut all = vec![queries.full_scan(), queries.key_predicate()];
            all.extend(queries.shortcuts());
            all.extend((0..setting("STELE_TEST_QUERIES", 3)).map(|_| queries.random()));
            for sql in all {
                match oracle.compare(&sql) {
                    Ok(count) => rows.push(count),
                    Err(difference) => failures.push(format!("{sql:?}\n    {difference}")),
                }
            }
        }
        assert!(failures.is_empty(), "STELE_TEST_SEED={}, state '{state}':\n{}", self.seed, failures.join("\n"));
        let empty = rows.iter().filter(|count| **count == 0).count();
        println!("{state}: {} queries, {empty} of them without rows", rows.len());
        assert!(empty * 2 < rows.len(), "most queries have no rows, so they prove little");
    }
}
