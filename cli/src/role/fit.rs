//! Memory defaults that fit the container: a memory limit goes in, and values for the memory settings come out.
//!
//! With cgroup v2, Kubernetes kills every process of a container that reaches its limit. The shares of all parts therefore add up to
//! the limit at most, so that a query or a run spills or fails at its own limit first. `docs/guides/memory-and-disk.md` has examples.

use anyhow::Result;
use common::cgroup::{MEMORY_LIMIT_VARIABLE, memory_limit};
use protocol::config::{GatewayConfig, TabletServerConfig};
use runner::execute::worker::MemoryShares;

const MIB: u64 = 1 << 20;
/// From this limit on, the built-in defaults apply, except for the block cache.
const LARGE_LIMIT: u64 = 16 << 30;
/// With that much memory, the block cache gets 1/n of it, up to [`MAX_LARGE_CACHE`].
const LARGE_CACHE_DIVISOR: u64 = 16;
const MAX_LARGE_CACHE: u64 = 4 << 30;

// Below that limit, no fitted value exceeds its built-in default.
const MAX_BUFFER: u64 = 256 * MIB;
/// The default of `stele up` for its memtables, and for its write buffer.
pub const UP_BUFFER_BYTES: u64 = 64 * MIB;
const MAX_SERIES_MEMTABLES: u64 = 1 << 30;
const MAX_QUERY_MEMORY: u64 = 3 << 30;
const MAX_QUERY_WORKERS: u64 = 32;
const MAX_RUN_MEMORY: u64 = 2 << 30;
const MAX_STAGE_MEMORY: u64 = 2 << 30;

/// The lowest `memory` that a definition may set.
const MIN_RUN_MEMORY: u64 = 256 * MIB;
/// The lowest limit at which a query worker is useful.
const MIN_QUERY_MEMORY: u64 = 128 * MIB;
/// A tablet server with less memory to spare starts no stage worker by default.
const MIN_STAGE_MEMORY: u64 = 256 * MIB;
/// Query memory for each concurrent query.
const MEMORY_PER_QUERY: u64 = 32 * MIB;
/// Beyond two workers, a worker is added only if each gets this much.
const PREFERRED_RUN_MEMORY: u64 = 512 * MIB;
/// Beyond this many workers, more memory makes larger runs possible and not more of them.
const MAX_FITTED_WORKERS: u64 = 4;

/// What shares a memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    TabletServer,
    /// `runs` is the setting of that name.
    Gateway {
        runs: bool,
    },
    /// All roles in one process.
    Up {
        runs: bool,
    },
    Updater,
}

impl Process {
    fn has_runner(self) -> bool {
        matches!(self, Self::Gateway { runs: true } | Self::Up { runs: true } | Self::Updater)
    }

    /// Its name in messages, and the lowest limit that gives each of its parts the minimum.
    fn minimum(self) -> (&'static str, u64) {
        match self {
            Self::TabletServer => ("a tablet server", 256 * MIB),
            Self::Gateway { runs: true } => ("a gateway that runs derived tables", 768 * MIB),
            Self::Gateway { runs: false } => ("a gateway", 256 * MIB),
            Self::Up { runs: true } => ("a single-process cluster that runs derived tables", 944 * MIB),
            Self::Up { runs: false } => ("a single-process cluster", 512 * MIB),
            Self::Updater => ("an updater", 512 * MIB),
        }
    }

    /// Memory that no setting covers: the process itself, connections, JSON bodies, its own queries, compactions and headroom.
    fn reserve(self, limit: u64) -> u64 {
        match self {
            Self::TabletServer => 96 * MIB + limit / 4,
            Self::Gateway { .. } => 64 * MIB + limit / 16 * 3,
            Self::Up { .. } => 128 * MIB + limit / 16 * 3,
            Self::Updater => 64 * MIB + limit / 8,
        }
    }

    /// The limit of the worker that answers the scheduler's probes.
    fn probes(self, limit: u64) -> u64 {
        if self.has_runner() { whole_mib(limit / 16).clamp(MIN_QUERY_MEMORY, MAX_RUN_MEMORY) } else { 0 }
    }
}

/// The memory settings of a process. Those that it does not have are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    memtable_bytes: u64,
    cache_bytes: u64,
    write_buffer_bytes: u64,
    query_memory_bytes: u64,
    query_workers: u64,
    run_memory_bytes: u64,
    workers: u64,
}

impl Sizes {
    /// The effective settings of these roles.
    pub fn of(server: Option<&TabletServerConfig>, gateway: Option<&GatewayConfig>) -> Self {
        let runner = gateway.filter(|gateway| gateway.runs);
        Self {
            memtable_bytes: server.map_or(0, |server| server.memtable_bytes as u64),
            cache_bytes: server.map_or(0, |server| server.cache_bytes),
            write_buffer_bytes: gateway.map_or(0, |gateway| gateway.write_buffer_bytes as u64),
            query_memory_bytes: gateway.map_or(0, |gateway| gateway.query_memory_bytes),
            query_workers: gateway.map_or(0, |gateway| gateway.query_workers as u64),
            run_memory_bytes: runner.map_or(0, |runner| runner.run_memory_bytes),
            workers: runner.map_or(0, |runner| runner.workers as u64),
        }
    }

    /// The settings that are not 0, by name.
    fn settings(&self) -> Vec<(&'static str, u64)> {
        let all = [
            ("memtable_bytes", self.memtable_bytes),
            ("cache_bytes", self.cache_bytes),
            ("write_buffer_bytes", self.write_buffer_bytes),
            ("query_memory_bytes", self.query_memory_bytes),
            ("query_workers", self.query_workers),
            ("run_memory_bytes", self.run_memory_bytes),
            ("workers", self.workers),
        ];
        all.into_iter().filter(|(_, value)| *value > 0).collect()
    }

    /// The bytes that everything but the run workers may take.
    fn without_runs(&self, process: Process, limit: u64) -> u64 {
        let settings = [self.memtable_bytes, self.cache_bytes, self.write_buffer_bytes, self.query_memory_bytes];
        settings.into_iter().fold(process.reserve(limit) + process.probes(limit), u64::saturating_add)
    }

    /// The bytes needed with one run. Further runs start only while there is room for them.
    fn needed(&self, process: Process, limit: u64) -> u64 {
        self.without_runs(process, limit).saturating_add(self.run_memory_bytes)
    }

    /// Runs get what the other parts leave, but at least room for one run.
    fn shares(&self, process: Process, limit: u64) -> MemoryShares {
        let runs = whole_mib(limit.saturating_sub(self.without_runs(process, limit))).max(self.run_memory_bytes);
        // Without workers, runs execute in the process, and spill at half of their share.
        let own_queries = if process.has_runner() && self.workers == 0 { runs / 2 } else { limit / 16 };
        MemoryShares { runs, probes: process.probes(limit), own_queries: own_queries.min(MAX_RUN_MEMORY) as usize }
    }
}

fn whole_mib(bytes: u64) -> u64 {
    bytes / MIB * MIB
}

/// The defaults under `limit`; `None` if the built-in ones apply. A limit below the process's minimum gives the defaults of that minimum.
fn fit(process: Process, limit: Option<u64>) -> Option<Sizes> {
    let limit = limit.filter(|limit| *limit < LARGE_LIMIT)?.max(process.minimum().1);
    let part = |divisor: u64, most: u64| whole_mib(limit / divisor).min(most);
    let (memtable_bytes, cache_bytes, write_buffer_bytes) = match process {
        Process::TabletServer => (part(8, MAX_BUFFER), part(4, MAX_BUFFER), 0),
        Process::Gateway { .. } => (0, 0, part(16, MAX_BUFFER)),
        Process::Up { .. } => (part(32, UP_BUFFER_BYTES), part(16, MAX_BUFFER), part(32, UP_BUFFER_BYTES)),
        Process::Updater => (0, 0, 0),
    };
    let buffers = Sizes { memtable_bytes, cache_bytes, write_buffer_bytes, ..Sizes::default() };
    let rest = limit.saturating_sub(buffers.without_runs(process, limit));
    let queries = match process {
        Process::TabletServer | Process::Updater => 0,
        _ if process.has_runner() => (rest / 5 * 2).min(rest.saturating_sub(MIN_RUN_MEMORY)),
        _ => rest,
    };
    let query_memory_bytes = whole_mib(queries).min(MAX_QUERY_MEMORY);
    let runs = rest - query_memory_bytes;
    let workers = match process {
        _ if !process.has_runner() => 0,
        Process::Updater => 1,
        _ if runs < 2 * MIN_RUN_MEMORY => 1,
        _ => (runs / PREFERRED_RUN_MEMORY).clamp(2, MAX_FITTED_WORKERS),
    };
    let run_memory_bytes = whole_mib(runs.checked_div(workers).unwrap_or(0)).min(MAX_RUN_MEMORY);
    let query_workers = (query_memory_bytes / MEMORY_PER_QUERY).min(MAX_QUERY_WORKERS);
    Some(Sizes { query_memory_bytes, query_workers, run_memory_bytes, workers, ..buffers })
}

/// The defaults of a process that has at least [`LARGE_LIMIT`] bytes. Repeated scans of tables that fit the cache read no SSTable.
fn fit_large(process: Process, memory: Option<u64>) -> Option<Sizes> {
    let has_cache = matches!(process, Process::TabletServer | Process::Up { .. });
    let memory = memory.filter(|memory| has_cache && *memory >= LARGE_LIMIT)?;
    Some(Sizes { cache_bytes: whole_mib(memory / LARGE_CACHE_DIVISOR).min(MAX_LARGE_CACHE), ..Sizes::default() })
}

/// The physical memory of the machine, if the system reports it.
fn machine_memory() -> Option<u64> {
    let report = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib = report.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok())?;
    kib.checked_mul(1024)
}

/// The settings whose defaults follow this process's memory, by name. Fails if its limit is invalid.
pub fn defaults(process: Process) -> Result<Vec<(&'static str, u64)>> {
    let limit = memory_limit()?;
    let memory = limit.into_iter().chain(machine_memory()).min();
    let mut settings = fit(process, limit).or_else(|| fit_large(process, memory)).unwrap_or_default().settings();
    settings.extend(series_memtable_bytes(process, memory).map(|bytes| ("series_memtable_bytes", bytes)));
    Ok(settings)
}

/// The memtables of metrics tables take their default from the [reserve](Process::reserve), because most servers have none.
fn series_memtable_bytes(process: Process, memory: Option<u64>) -> Option<u64> {
    let memory = memory.filter(|_| matches!(process, Process::TabletServer | Process::Up { .. }))?;
    Some(whole_mib(memory.max(process.minimum().1) / 8).min(MAX_SERIES_MEMTABLES))
}

/// Logs the effective settings, warns if they exceed the memory limit, and returns the runner's shares. `None` without a limit.
pub fn review(process: Process, sizes: Sizes) -> Result<Option<MemoryShares>> {
    let Some(limit) = memory_limit()? else { return Ok(None) };
    let settings: Vec<_> = sizes.settings().into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    let (settings, needed) = (settings.join(" "), sizes.needed(process, limit));
    let (name, minimum) = process.minimum();
    if limit < minimum {
        tracing::warn!(
            "the memory limit is {} MiB, but {name} needs at least {} MiB, so the container may be killed: raise the container's \
             limit or {MEMORY_LIMIT_VARIABLE}; continuing with {settings}",
            limit / MIB,
            minimum / MIB
        );
    } else if needed > limit {
        tracing::warn!(
            "the settings allow {} MiB, which exceeds the memory limit of {} MiB, so the container may be killed: raise the limit, or lower \
             or remove some of {settings}",
            needed.div_ceil(MIB),
            limit / MIB
        );
    } else {
        tracing::info!("the memory limit is {} MiB: {settings}", limit / MIB);
    }
    Ok(Some(sizes.shares(process, limit.max(minimum))))
}

/// The memory limit of a tablet server's stage worker, or `None` if there is no room for one. Fails if the process's limit is invalid.
///
/// The default follows the effective settings, so that a worker never overcommits a container whose buffers were sized explicitly.
pub fn stage_memory_bytes(config: &TabletServerConfig) -> Result<Option<u64>> {
    let Some(limit) = memory_limit()? else { return Ok(Some(config.stage_memory_bytes.unwrap_or(MAX_STAGE_MEMORY))) };
    let spare = spare_bytes(Sizes::of(Some(config), None), limit);
    let bytes = config.stage_memory_bytes.or_else(|| default_stage_memory(spare));
    match bytes {
        None => tracing::info!(
            "no stage worker starts: the other settings leave {} MiB of the memory limit, and a worker needs {} MiB",
            spare / MIB,
            MIN_STAGE_MEMORY / MIB
        ),
        Some(bytes) if bytes > spare => tracing::warn!(
            "stage_memory_bytes is {} MiB, but the other settings leave {} MiB of the memory limit, so the container may be killed: \
             raise the limit, or lower or remove stage_memory_bytes",
            bytes.div_ceil(MIB),
            spare / MIB
        ),
        Some(bytes) => tracing::info!("the stage worker's memory limit is {} MiB", bytes / MIB),
    }
    Ok(bytes)
}

/// What a tablet server with these settings leaves of `limit`.
fn spare_bytes(sizes: Sizes, limit: u64) -> u64 {
    whole_mib(limit.saturating_sub(sizes.needed(Process::TabletServer, limit)))
}

fn default_stage_memory(spare: u64) -> Option<u64> {
    (spare >= MIN_STAGE_MEMORY).then_some(spare.min(MAX_STAGE_MEMORY))
}

/// The default memory limit of an updater's runs. Fails if the process's memory limit is invalid.
pub fn updater_run_memory_bytes() -> Result<u64> {
    Ok(fit(Process::Updater, memory_limit()?).map_or(MAX_RUN_MEMORY, |sizes| sizes.run_memory_bytes))
}

/// As [`review`], for an updater.
pub fn updater_shares(run_memory_bytes: u64) -> Result<Option<MemoryShares>> {
    review(Process::Updater, Sizes { run_memory_bytes, workers: 1, ..Sizes::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GATEWAY: Process = Process::Gateway { runs: true };
    const UP: Process = Process::Up { runs: true };
    const ALL: [Process; 6] =
        [Process::TabletServer, GATEWAY, Process::Gateway { runs: false }, UP, Process::Up { runs: false }, Process::Updater];

    fn fitted(process: Process, limit: u64) -> Sizes {
        fit(process, Some(limit)).unwrap()
    }

    fn built_in() -> Sizes {
        let server = serde_json::from_str(r#"{"data_dir": "a", "store": "b", "masters": []}"#).unwrap();
        Sizes::of(Some(&server), Some(&serde_json::from_str(r#"{"masters": []}"#).unwrap()))
    }

    #[test]
    fn at_every_limit_all_parts_fit_and_each_has_its_minimum() {
        let most = built_in().settings();
        for process in ALL {
            for limit in (process.minimum().1..LARGE_LIMIT).step_by(3_333_333) {
                let sizes = fitted(process, limit);
                let shares = sizes.shares(process, limit);
                assert!(sizes.without_runs(process, limit) + shares.runs <= limit, "{process:?} {limit}");
                assert!(sizes.workers * sizes.run_memory_bytes <= shares.runs, "{process:?} {limit}");
                assert!(sizes.needed(process, limit) <= limit, "{process:?} {limit}");
                assert_eq!(sizes.run_memory_bytes >= MIN_RUN_MEMORY, process.has_runner(), "{process:?} {limit}");
                let has_queries = matches!(process, Process::Gateway { .. } | Process::Up { .. });
                assert_eq!(sizes.query_memory_bytes >= MIN_QUERY_MEMORY, has_queries, "{process:?} {limit}");
                for (name, value) in sizes.settings() {
                    assert!(most.iter().any(|(other, default)| *other == name && value <= *default), "{process:?} {limit} {name}");
                }
            }
        }
    }

    #[test]
    fn the_examples_of_the_manual() {
        let row = |process, gib: u64| {
            let sizes = fitted(process, gib << 30);
            let bytes =
                [sizes.memtable_bytes, sizes.cache_bytes, sizes.write_buffer_bytes, sizes.query_memory_bytes, sizes.run_memory_bytes];
            (bytes.map(|bytes| bytes / MIB), sizes.query_workers, sizes.workers)
        };
        assert_eq!(row(Process::TabletServer, 1), ([128, 256, 0, 0, 0], 0, 0));
        assert_eq!(row(GATEWAY, 1), ([0, 0, 64, 230, 346], 7, 1));
        assert_eq!(row(GATEWAY, 2), ([0, 0, 128, 537, 403], 16, 2));
        assert_eq!(row(GATEWAY, 8), ([0, 0, 256, 2329, 873], 32, 4));
        assert_eq!(row(UP, 1), ([32, 64, 32, 179, 269], 5, 1));
        assert_eq!(row(UP, 2), ([64, 128, 64, 460, 346], 14, 2));
        assert_eq!(row(Process::Updater, 1), ([0, 0, 0, 0, 704], 0, 1));
    }

    #[test]
    fn without_a_limit_or_with_a_large_one_the_built_in_defaults_stay() {
        for process in ALL {
            assert_eq!((fit(process, None), fit(process, Some(LARGE_LIMIT))), (None, None));
        }
        let sizes = built_in();
        assert_eq!(sizes.run_memory_bytes, MAX_RUN_MEMORY);
        assert!(sizes.without_runs(UP, LARGE_LIMIT) + sizes.shares(UP, LARGE_LIMIT).runs <= LARGE_LIMIT, "not all 8 runs start at once");
    }

    #[test]
    fn with_much_memory_only_the_block_cache_grows() {
        let settings = |process, gib: u64| fit_large(process, Some(gib << 30)).unwrap_or_default().settings();
        assert_eq!(settings(UP, 16), [("cache_bytes", 1 << 30)]);
        assert_eq!(settings(Process::TabletServer, 512), [("cache_bytes", MAX_LARGE_CACHE)]);
        assert!(settings(UP, 15).is_empty() && settings(GATEWAY, 64).is_empty() && fit_large(UP, None).is_none());
    }

    #[test]
    fn memtables_of_metrics_tables_get_an_eighth_of_the_memory() {
        let bytes = |process, gib: u64| series_memtable_bytes(process, Some(gib << 30));
        assert_eq!([bytes(UP, 2), bytes(Process::TabletServer, 64), bytes(GATEWAY, 2)], [Some(256 * MIB), Some(1 << 30), None]);
    }

    #[test]
    fn a_limit_that_is_too_small_gives_the_defaults_of_the_minimum() {
        for process in ALL {
            assert_eq!(fitted(process, 1), fitted(process, process.minimum().1));
        }
    }

    #[test]
    fn a_stage_worker_gets_what_the_effective_settings_leave() {
        let worker = |sizes, limit| default_stage_memory(spare_bytes(sizes, limit)).map(|bytes| bytes / MIB);
        let by_default = [512, 1024, 2048, 4096].map(|mib| worker(fitted(Process::TabletServer, mib * MIB), mib * MIB));
        assert_eq!(by_default, [None, Some(288), Some(928), Some(2048)]);
        let large_cache = Sizes { cache_bytes: 1 << 30, ..fitted(Process::TabletServer, 2 << 30) };
        assert_eq!(worker(large_cache, 2 << 30), None);
    }

    #[test]
    fn explicit_settings_take_memory_from_runs_but_leave_room_for_one() {
        let (limit, sizes) = (2 << 30, fitted(GATEWAY, 2 << 30));
        let greedy = Sizes { query_memory_bytes: u64::MAX, ..sizes };
        assert!(greedy.needed(GATEWAY, limit) > limit);
        assert_eq!(greedy.shares(GATEWAY, limit).runs, sizes.run_memory_bytes);
    }
}
