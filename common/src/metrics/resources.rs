//! Resource usage of this process: CPU, memory, and the free space of its volumes.
//!
//! CPU and memory are read from `/proc`, and are unknown on systems without it. They exclude worker processes.

use super::Samples;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The unit of times in `/proc` (`USER_HZ`), whatever the kernel's own tick rate.
const TICKS_PER_SECOND: f64 = 100.0;
/// CPU usage is averaged over at least this time.
const MIN_CPU_INTERVAL: Duration = Duration::from_secs(2);

/// The size of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskSpace {
    /// Bytes that this process may still write.
    pub free_bytes: u64,
    /// The capacity in bytes.
    pub total_bytes: u64,
}

impl DiskSpace {
    /// The file system that holds `folder`. `None` if it cannot be read or reports no size.
    #[must_use]
    pub fn of(folder: &Path) -> Option<Self> {
        let stats = rustix::fs::statvfs(folder).ok()?;
        let (free_bytes, total_bytes) = (stats.f_bavail.saturating_mul(stats.f_frsize), stats.f_blocks.saturating_mul(stats.f_frsize));
        (total_bytes > 0).then_some(Self { free_bytes, total_bytes })
    }

    /// Adds the metrics of a volume to a scrape.
    pub fn export(self, volume: &str, samples: &mut Samples) {
        samples.gauge("stele_disk_free_bytes", "Free space of a volume", &[("volume", volume)], self.free_bytes as f64);
        samples.gauge("stele_disk_size_bytes", "Capacity of a volume", &[("volume", volume)], self.total_bytes as f64);
    }
}

/// What a process uses. Every field has a default, so that releases can add fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// Seconds since its role started.
    pub uptime_seconds: u64,
    /// CPU usage over the last seconds, in thousandths of a core.
    pub cpu_millicores: Option<u64>,
    /// The number of cores that it may use.
    pub cores: u64,
    /// Resident memory in bytes.
    pub memory_bytes: Option<u64>,
    /// The memory limit of its container, or else the memory of its machine.
    pub memory_limit_bytes: Option<u64>,
    /// The volume of its data folder.
    pub data_disk: Option<DiskSpace>,
    /// The volume of the object store, if that is a local folder.
    pub store_disk: Option<DiskSpace>,
}

/// The folders that a role writes.
#[derive(Clone, Debug, Default)]
pub struct Volumes {
    /// Its data folder.
    pub data: Option<PathBuf>,
    /// The object store, if that is a local folder.
    pub store: Option<PathBuf>,
}

impl Volumes {
    /// The folders of a role with this data folder and store URL.
    #[must_use]
    pub fn new(data_dir: &Path, store: &str) -> Self {
        let store = store.strip_prefix("file://").or((!store.contains("://")).then_some(store));
        Self { data: Some(data_dir.to_owned()), store: store.map(PathBuf::from) }
    }
}

/// Samples the [`Resources`] of this process.
#[derive(Debug)]
pub struct ResourceMonitor {
    volumes: Volumes,
    started: Instant,
    cores: u64,
    memory_limit_bytes: Option<u64>,
    /// The start of the current CPU interval, with the CPU seconds until then.
    interval: (Instant, Option<f64>),
    cpu_millicores: Option<u64>,
}

impl ResourceMonitor {
    /// Starts the uptime and the first CPU interval.
    #[must_use]
    pub fn new(volumes: Volumes) -> Self {
        let machine = || number_after(&read("/proc/meminfo"), "MemTotal:").map(|kib| kib as u64 * 1024);
        let (started, cores) = (Instant::now(), std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64));
        let memory_limit_bytes = crate::cgroup::memory_limit().ok().flatten().or_else(machine);
        Self { volumes, started, cores, memory_limit_bytes, interval: (started, cpu_seconds()), cpu_millicores: None }
    }

    /// The usage now.
    pub fn sample(&mut self) -> Resources {
        let (since, before) = self.interval;
        let elapsed = since.elapsed();
        if elapsed >= MIN_CPU_INTERVAL {
            self.interval = (Instant::now(), cpu_seconds());
            self.cpu_millicores = before.zip(self.interval.1).map(|(before, now)| ((now - before) * 1000.0 / elapsed.as_secs_f64()) as u64);
        }
        Resources {
            uptime_seconds: self.started.elapsed().as_secs(),
            cpu_millicores: self.cpu_millicores,
            cores: self.cores,
            memory_bytes: resident_bytes().map(|bytes| bytes as u64),
            memory_limit_bytes: self.memory_limit_bytes,
            data_disk: self.volumes.data.as_deref().and_then(DiskSpace::of),
            store_disk: self.volumes.store.as_deref().and_then(DiskSpace::of),
        }
    }
}

/// Adds the standard `process_*` metrics to a scrape.
pub fn export_process(samples: &mut Samples) {
    if let Some(seconds) = cpu_seconds() {
        samples.counter("process_cpu_seconds", "User and system CPU time", &[], seconds);
    }
    let started = number_after(&read("/proc/stat"), "btime").zip(stat_field(&read("/proc/self/stat"), 22));
    let gauges = [
        ("process_start_time_seconds", "Start time since the Unix epoch", started.map(|(boot, ticks)| boot + ticks / TICKS_PER_SECOND)),
        ("process_resident_memory_bytes", "Resident memory", resident_bytes()),
        ("process_open_fds", "Open file descriptors", std::fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64)),
        ("process_max_fds", "The limit of open file descriptors", number_after(&read("/proc/self/limits"), "Max open files")),
    ];
    for (name, help, value) in gauges {
        if let Some(value) = value {
            samples.gauge(name, help, &[], value);
        }
    }
}

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

fn cpu_seconds() -> Option<f64> {
    let stat = read("/proc/self/stat");
    Some((stat_field(&stat, 14)? + stat_field(&stat, 15)?) / TICKS_PER_SECOND)
}

fn resident_bytes() -> Option<f64> {
    number_after(&read("/proc/self/status"), "VmRSS:").map(|kib| kib * 1024.0)
}

/// A field of `/proc/self/stat`, numbered as in proc(5). Field 2 is the command name, which may hold spaces and parentheses.
fn stat_field(stat: &str, number: usize) -> Option<f64> {
    stat.rsplit_once(')')?.1.split_whitespace().nth(number - 3)?.parse().ok()
}

/// The first number on the line that starts with `label`.
fn number_after(text: &str, label: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed() {
        let stat = "7 (a) b (c) S 4 5 6 7 8 9 10 11 12 13 140 150 16 17 18 19 20 21 2200 23";
        assert_eq!([14, 15, 22, 24].map(|number| stat_field(stat, number)), [Some(140.0), Some(150.0), Some(2200.0), None]);
        assert_eq!(stat_field("", 14), None);
        assert_eq!(number_after("Max processes  9  9\nMax open files  1024  4096  files\n", "Max open files"), Some(1024.0));
        assert_eq!(number_after("Max open files  unlimited  unlimited  files\n", "Max open files"), None);
    }
}
