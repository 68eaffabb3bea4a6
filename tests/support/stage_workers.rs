//! The stage workers of tablet server processes: finds and kills them by process id, and waits for their discovery.

use super::http::Http;
use super::process::{children_running, signal};
use super::wait_for;
use reqwest::Method;

/// The worker of the tablet server with this process id, if one is running.
pub fn find(server_pid: u32) -> Option<u32> {
    children_running(server_pid, "stage-worker").first().copied()
}

/// Waits until the server has a worker process, which may not accept calls yet.
pub fn started(server_pid: u32) -> u32 {
    wait_for("a stage worker process", || find(server_pid))
}

/// Kills the server's worker with SIGKILL, and returns its process id once it has exited. The server starts another one.
pub fn kill(server_pid: u32) -> u32 {
    let worker = started(server_pid);
    signal(worker, "KILL");
    wait_until_exited(worker);
    worker
}

/// Waits until a worker has exited, whether or not it has been reaped.
pub fn wait_until_exited(worker: u32) {
    // A zombie has an empty command line.
    let command_line = || std::fs::read(format!("/proc/{worker}/cmdline")).unwrap_or_default();
    wait_for("the exit of a stage worker", || command_line().is_empty().then_some(()));
}

/// Waits until the gateway's catalog lists exactly `count` workers.
pub fn wait_until_listed(gateway: &Http, count: usize) {
    wait_for(&format!("{count} stage workers in the gateway's catalog"), || {
        let (_, metrics) = gateway.request(Method::GET, "/metrics", "*/*", None).ok()?;
        let listed: f64 = metrics.lines().find_map(|line| line.strip_prefix("stele_stage_workers "))?.parse().ok()?;
        (listed as usize == count).then_some(())
    });
}
