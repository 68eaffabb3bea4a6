//! Runs git commands with a timeout, and terminates their child processes on timeout or cancellation.

use anyhow::{Context, Result, bail};
use std::path::Path;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

/// Automatic maintenance stays in the foreground. Detached, it would become a zombie when this process is PID 1 of a container.
const CONFIG: [&str; 4] = ["-c", "gc.autoDetach=false", "-c", "maintenance.autoDetach=false"];
/// After SIGTERM, git has this long to remove its lock files before it is killed.
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The `git` command.
#[derive(Clone, Copy, Debug)]
pub struct Git {
    /// For each invocation.
    pub timeout: Duration,
}

impl Git {
    /// Runs git in `folder` and returns what it printed.
    pub async fn run(self, folder: Option<&Path>, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("git");
        if let Some(folder) = folder {
            command.arg("-C").arg(folder);
        }
        command.args(CONFIG).args(arguments).env("GIT_TERMINAL_PROMPT", "0").kill_on_drop(true);
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().context("git cannot be run")?;
        let (verb, pid) = (arguments.first().unwrap_or(&""), child.id());
        let mut output = pin!(child.wait_with_output());
        // Declared after `output`, so that it is dropped while git still has its helpers.
        let mut tree = ProcessTree(pid);
        let Ok(done) = tokio::time::timeout(self.timeout, &mut output).await else {
            drop(tree);
            let _ = tokio::time::timeout(TERMINATE_TIMEOUT, output).await;
            bail!("git {verb} did not finish within {} s: check the remote, or raise --git-timeout", self.timeout.as_secs());
        };
        tree.0 = None;
        let done = done.context("git cannot be run")?;
        if !done.status.success() {
            bail!("git {verb}: {}", String::from_utf8_lossy(&done.stderr).trim());
        }
        Ok(String::from_utf8_lossy(&done.stdout).into_owned())
    }
}

/// Terminates a process and its descendants when dropped. Git's transport helpers and ssh outlive git otherwise.
///
/// A process group would be simpler, but it would cut ssh off from the terminal and git from Ctrl-C.
struct ProcessTree(Option<u32>);

impl Drop for ProcessTree {
    fn drop(&mut self) {
        // A process that was reaped is no child any more, and its id may have been reused.
        let Some(root) = self.0.filter(|pid| children(std::process::id()).contains(pid)) else { return };
        let pids = with_descendants(root).into_iter().map(|pid| pid.to_string());
        // The shell's `kill` exists also in images without procps. If it fails, git itself is still killed.
        let _ = std::process::Command::new("sh").args(["-c", "kill -TERM \"$@\"", "sh"]).args(pids).stderr(Stdio::null()).status();
    }
}

/// Descendants come first.
fn with_descendants(pid: u32) -> Vec<u32> {
    children(pid).into_iter().flat_map(with_descendants).chain([pid]).collect()
}

/// Empty on systems without `/proc`.
fn children(pid: u32) -> Vec<u32> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists: Vec<_> = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.iter().flat_map(|list| list.split_whitespace()).filter_map(|pid| pid.parse().ok()).collect()
}
