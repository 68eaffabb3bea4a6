//! CPU time and memory of the processes under load.

use crate::support::Usage;
use std::time::Duration;

/// What a process used in a phase, and has at its end.
pub struct Used {
    name: String,
    cpu: Duration,
    mib: u64,
    peak_mib: u64,
}

impl Used {
    /// All processes, since their CPU time was that.
    pub fn since(before: &[(String, Duration)], usage: &Usage) -> Vec<Self> {
        let processes = usage.cpu().into_iter().zip(before);
        let used = processes.map(|((name, now), (_, then))| {
            let (cpu, mib, peak_mib) = (now.saturating_sub(*then), usage.memory_mib(&name), usage.peak_mib(&name));
            Self { name, cpu, mib, peak_mib }
        });
        used.collect()
    }

    /// For a phase that has stored so many events.
    pub fn print(&self, lasting: Duration, stored: u64) {
        let Self { name, cpu, mib, peak_mib } = self;
        let cpu = cpu.as_secs_f64();
        let (of_a_core, of_an_event) = (cpu / lasting.as_secs_f64() * 100.0, cpu / stored.max(1) as f64 * 1e6);
        println!(
            "{name}: {cpu:.1} CPU s, {of_a_core:.0} % of a core, {of_an_event:.1} µs an event stored, {mib} MiB, never more than {peak_mib}"
        );
    }
}
