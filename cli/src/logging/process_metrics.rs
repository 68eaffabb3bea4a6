//! Metrics of the process itself: its role and version, its memory limit, and its resource usage.
//!
//! Usage is read from `/proc` at each scrape, and is absent on systems without it. It excludes worker processes.

use common::metrics::{Collector, Samples, collect};

/// The unit of times in `/proc` (`USER_HZ`), whatever the kernel's own tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

/// Reports the metrics until the result is dropped.
pub fn register(role: &'static str) -> Collector {
    let memory_limit = common::cgroup::memory_limit().unwrap_or_else(|e| {
        tracing::warn!(error = %e, "the memory limit is unknown, so stele_memory_limit_bytes is not reported");
        None
    });
    collect(move |samples| {
        let labels = [("role", role), ("version", env!("CARGO_PKG_VERSION"))];
        samples.gauge("stele_build_info", "The role and version of this process", &labels, 1.0);
        if let Some(bytes) = memory_limit {
            samples.gauge("stele_memory_limit_bytes", "The memory limit that this process found at startup", &[], bytes as f64);
        }
        sample_usage(samples);
    })
}

fn sample_usage(samples: &mut Samples) {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let stat = read("/proc/self/stat");
    if let (Some(user), Some(system)) = (stat_field(&stat, 14), stat_field(&stat, 15)) {
        samples.counter("process_cpu_seconds", "User and system CPU time", &[], (user + system) / TICKS_PER_SECOND);
    }
    let started = number_after(&read("/proc/stat"), "btime").zip(stat_field(&stat, 22));
    let gauges = [
        ("process_start_time_seconds", "Start time since the Unix epoch", started.map(|(boot, ticks)| boot + ticks / TICKS_PER_SECOND)),
        ("process_resident_memory_bytes", "Resident memory", number_after(&read("/proc/self/status"), "VmRSS:").map(|kib| kib * 1024.0)),
        ("process_open_fds", "Open file descriptors", std::fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64)),
        ("process_max_fds", "The limit of open file descriptors", number_after(&read("/proc/self/limits"), "Max open files")),
    ];
    for (name, help, value) in gauges {
        if let Some(value) = value {
            samples.gauge(name, help, &[], value);
        }
    }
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
