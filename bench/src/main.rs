//! Benchmarks: compares Stele's storage engine with other engines, and measures storage and derived tables against their targets.
//!
//! See `bench/README.md`.

mod arguments;
mod checksum;
mod codec;
mod columns;
mod engines;
mod events;
mod machine;
mod report;
mod store;
mod workload_kind;
mod workloads;

use anyhow::{Context, Result};
use arguments::{Binary, WithDag};
use clap::{Args, Parser, Subcommand, ValueEnum};
use engines::EngineName;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use workload_kind::Workload;
use workloads::cold_reads;
use workloads::compare::{self, Plan};
use workloads::{amplification, build, changes, definitions, history, increments, large, latency, live, reopen, repair, slices, updater};

/// The allocator of the `stele` binary, so that the engine is measured as it is shipped.
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[derive(Debug, Parser)]
#[command(about, long_about = None)]
struct Cli {
    /// Where the folder of everything that is written is made, for as long as it is needed; default: the system's temporary folder.
    #[arg(long, global = true)]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// All engines on the same rows; prints ratios.
    Compare(CompareArgs),
    /// One read workload on the given engines (default: Stele) again and again, for a profiler to watch.
    Repeat {
        #[command(flatten)]
        args: CompareArgs,
        /// For how long.
        #[arg(long, default_value_t = 5)]
        seconds: u64,
    },
    /// Bytes written to SSTables for each byte flushed, at 100 memtables of uniform writes.
    Amplification,
    /// Cached point reads at a fixed load, with and without a compaction beside them.
    Latency(latency::Sizes),
    /// A one-day scan and a change scan with 1, 10 and 100 days of history.
    History(history::Sizes),
    /// Reads by key over such histories, with and without slices of time.
    Slices(history::Sizes),
    /// Round trips for one user's rows after a restart, on a slow store.
    ColdReads(cold_reads::Sizes),
    /// Increments of one counter by many clients, over a store with slow puts.
    Increments(increments::Sizes),
    /// Validates a project of many derived tables, cold and after edits.
    Definitions(WithDag),
    /// Builds two days of a DAG of derived tables, beside bare DuckDB on the same statements.
    Build(build::Means),
    /// How soon new rows show three levels down, and how reads go while runs keep the processors busy, beside many derived tables.
    Live(live::Means),
    /// Builds 20 derived tables over millions of rows a day with nothing cached, beside bare DuckDB on the same statements.
    Large(large::Means),
    /// How soon a new process that runs one derived table has its windows claimed.
    Updater(updater::Means),
    /// What a small change costs the tables that are derived from it, however much there is beside it.
    Changes {
        #[command(flatten)]
        binary: Binary,
        #[command(flatten)]
        sizes: changes::Sizes,
    },
    /// The cost of one late event in the game and chat examples, as a share of a full build.
    Repair(repair::Options),
    /// Opens a large tablet.
    Reopen(reopen::Sizes),
}

/// A new folder that goes with what is returned.
fn folder(parent: Option<PathBuf>) -> Result<TempDir> {
    let parent = parent.unwrap_or_else(std::env::temp_dir);
    tempfile::Builder::new().prefix("stele-bench").tempdir_in(&parent).with_context(|| format!("make a folder in {}", parent.display()))
}

#[derive(Debug, Args)]
struct CompareArgs {
    /// Rows to write.
    #[arg(long, default_value_t = 600_000)]
    rows: usize,
    /// How often everything is done.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Point reads of each kind a round; default: a twelfth of the rows.
    #[arg(long)]
    reads: Option<usize>,
    /// Clients at once.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Only these engines.
    #[arg(long, value_delimiter = ',')]
    engines: Vec<EngineName>,
    /// Only these workloads.
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<Workload>,
    /// Block cache of each engine, MiB.
    #[arg(long, default_value_t = 1024)]
    cache_mib: u64,
    /// Write buffer of each engine, MiB.
    #[arg(long, default_value_t = 64)]
    memtable_mib: usize,
    /// Gives Stele's table a time column, which cuts it into slices.
    #[arg(long)]
    sliced: bool,
    /// Also writes the table here.
    #[arg(long)]
    markdown: Option<PathBuf>,
}

fn main() -> Result<()> {
    let Cli { dir, command } = Cli::parse();
    let folder = folder(dir)?;
    let dir = folder.path();
    let runtime: Arc<Runtime> = Arc::new(Builder::new_multi_thread().worker_threads(2).enable_all().build()?);
    match command {
        Command::Compare(args) => compare(&args, dir, &runtime),
        Command::Repeat { args, seconds } => repeat(&args, dir, seconds, &runtime),
        Command::Amplification => runtime.block_on(amplification::run(dir.to_owned())),
        Command::Latency(sizes) => runtime.block_on(latency::run(dir.to_owned(), sizes)),
        Command::History(sizes) => runtime.block_on(history::run(dir, sizes)),
        Command::Slices(sizes) => runtime.block_on(slices::run(dir, sizes)),
        Command::ColdReads(sizes) => runtime.block_on(cold_reads::run(dir, sizes)),
        Command::Increments(sizes) => runtime.block_on(increments::run(dir.to_owned(), sizes)),
        Command::Definitions(args) => definitions::run(dir, &args),
        Command::Build(means) => build::run(dir, &means),
        Command::Live(means) => live::run(dir, &means, &runtime),
        Command::Large(means) => large::run(dir, &means),
        Command::Updater(means) => updater::run(dir, &means, &runtime),
        Command::Changes { binary, sizes } => changes::run(dir, &binary.stele, &sizes),
        Command::Repair(options) => repair::run(dir, &options),
        Command::Reopen(sizes) => runtime.block_on(reopen::run(dir.to_owned(), sizes)),
    }
}

fn or_all<T: ValueEnum + Copy>(chosen: &[T]) -> Vec<T> {
    if chosen.is_empty() { T::value_variants().to_vec() } else { chosen.to_vec() }
}

fn plan_of(args: &CompareArgs, dir: &Path) -> Plan {
    Plan {
        rows: args.rows,
        rounds: args.rounds,
        reads: args.reads.unwrap_or(args.rows / 12).max(100),
        threads: args.threads.max(1),
        engines: or_all(&args.engines),
        workloads: or_all(&args.workloads),
        dir: dir.to_owned(),
        cache_bytes: args.cache_mib << 20,
        memtable_bytes: args.memtable_mib << 20,
        sliced: args.sliced,
    }
}

fn repeat(args: &CompareArgs, dir: &Path, seconds: u64, runtime: &Arc<Runtime>) -> Result<()> {
    let mut plan = plan_of(args, dir);
    if args.engines.is_empty() {
        plan.engines = vec![EngineName::Stele];
    }
    let workload = *plan.workloads.first().context("no workload is named")?;
    compare::repeat(&plan, runtime, workload, seconds)
}

fn compare(args: &CompareArgs, dir: &Path, runtime: &Arc<Runtime>) -> Result<()> {
    let plan = plan_of(args, dir);
    let machine = machine::describe();
    eprintln!("{machine}");
    let results = compare::run(&plan, runtime)?;
    let table = format!(
        "{machine}.\n{} rows, {} a batch, {} clients, {} MiB of cache, {} MiB of write buffer.\n\n{}",
        plan.rows,
        compare::BATCH,
        plan.threads,
        args.cache_mib,
        args.memtable_mib,
        results.markdown()
    );
    println!("{table}");
    results.missed().iter().for_each(|m| println!("missed: {m}"));
    args.markdown.as_ref().map_or(Ok(()), |path| std::fs::write(path, table).with_context(|| format!("write {}", path.display())))
}
