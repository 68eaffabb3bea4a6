//! Programs that tests install for themselves, once for all checkouts.

use super::{skipped, wait_for};
use std::cell::RefCell;
use std::fs::{self, File};
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// The range lies between the ports that `stele cluster local` picks and the ephemeral ports of Linux.
const FIRST_LASTING_PORT: u16 = 30_000;
const LASTING_PORTS: u16 = 2_768;

/// A tool's folder, filled by `install` when it is first needed; or why it cannot be had.
pub fn folder(name: &str, install: impl FnOnce(&Path) -> Result<(), String>) -> Result<PathBuf, String> {
    let folder = cache()?.join(name);
    fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let lock = File::create(folder.join("lock")).map_err(|e| e.to_string())?;
    lock.lock().map_err(|e| e.to_string())?;
    let complete = folder.join("complete");
    if !complete.exists() {
        install(&folder)?;
        File::create(complete).map_err(|e| e.to_string())?;
    }
    Ok(folder)
}

/// Outlives a checkout, so that a fresh one does not load everything again.
fn cache() -> Result<PathBuf, String> {
    let named = std::env::var_os("STELE_TEST_TOOLS").map(PathBuf::from);
    let usual = || std::env::var_os("XDG_CACHE_HOME").map(|c| PathBuf::from(c).join("stele-test-tools"));
    let home = || std::env::var_os("HOME").map(|h| PathBuf::from(h).join(".cache/stele-test-tools"));
    named.or_else(usual).or_else(home).ok_or_else(|| "no folder for it: set STELE_TEST_TOOLS".into())
}

/// Runs to the end; or what it said last.
pub fn run(command: &mut Command) -> Result<(), String> {
    let done = command.stdin(Stdio::null()).output().map_err(|e| format!("{command:?}: {e}"))?;
    if done.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&done.stderr).into_owned();
    Err(said.lines().last().unwrap_or("it failed").to_owned())
}

/// Whether a program is on the `PATH`. If not, `test` is reported as skipped.
pub fn has(program: &str, test: &str) -> bool {
    run(Command::new(program).arg("--version")).inspect_err(|_| skipped(test, &format!("{program} is not installed"))).is_ok()
}

/// The interpreter of the repository's scripts. Without one, `test` is reported as skipped.
pub fn python(test: &str) -> Option<Command> {
    // Debian's python3-minimal lacks parts of the standard library.
    let probe = "import http.client, ssl, sys, tarfile; sys.exit(sys.version_info < (3, 14))";
    run(Command::new("python3").args(["-c", probe])).inspect_err(|_| skipped(test, "it needs Python 3.14 or later")).ok()?;
    let mut python = Command::new("python3");
    python.arg("-B");
    Some(python)
}

/// A free port that stays free for a restart: below those that the system gives away, also to clients that look for it.
///
/// Ports are taken in sequence from a random start, so that no test gets the port of another test's stopped process.
/// Until the test ends, a UDP socket with the same number reserves the port against other test processes.
pub fn lasting_port() -> u16 {
    static NEXT: LazyLock<AtomicU16> = LazyLock::new(|| AtomicU16::new((common::store::nonce() % u128::from(LASTING_PORTS)) as u16));
    thread_local!(static RESERVED: RefCell<Vec<UdpSocket>> = const { RefCell::new(Vec::new()) });
    wait_for("a free port", || {
        let port = FIRST_LASTING_PORT + NEXT.fetch_add(1, Ordering::Relaxed) % LASTING_PORTS;
        let reservation = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok()?;
        RESERVED.with_borrow_mut(|reserved| reserved.push(reservation));
        Some(port)
    })
}

/// A loopback address with a [`lasting_port`], for a process that may be restarted.
pub fn lasting_address() -> String {
    format!("127.0.0.1:{}", lasting_port())
}

/// Runs to the end on this thread.
pub fn block_on<T>(what: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(what)
}
