//! `simulation SEED [--scenario NAME] [--trace FILE] [--forgetful]`: one run. Prints what became of it, and writes its events to FILE;
//! ends with 1 if something was wrong.
//! With `--forgetful` the store loses what it has acknowledged, so that something must be wrong. `--break RULE` does the same with a
//! quorum rule of the replicated WAL. `--replicated` gives any plan that WAL.
//!
//! One run a process: nothing is left of an earlier one, and the C library's randomness is the run's own (`random.c`).

use anyhow::{Context, Result, bail};
use simulation::plan::Plan;
use simulation::{Outcome, run, scenarios};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

/// Set in the process that runs: the seed of the C library's randomness.
const RANDOM: &str = "STELE_SIM_RANDOM";
/// The run's thread: unoptimised futures are deep.
const STACK_BYTES: usize = 64 << 20;
/// A run fails if virtual time does not advance in this much real time, as in an endless loop or a deadlock.
const LONGEST_TICK: Duration = Duration::from_secs(120);
static TICKS: AtomicU64 = AtomicU64::new(0);

struct Args {
    seed: u64,
    plan: Plan,
    trace: Option<PathBuf>,
    forgetful: bool,
}

impl Args {
    fn read() -> Result<Self> {
        let mut args = std::env::args().skip(1);
        let text = args.next().context("usage: simulation SEED [--scenario NAME] [--trace FILE] [--forgetful]")?;
        let seed = text.parse().with_context(|| format!("seed '{text}' is not a whole number"))?;
        let mut read = Self { seed, plan: Plan::of(seed), trace: None, forgetful: false };
        let mut replicated = false;
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--trace" => read.trace = Some(args.next().context("--trace is without a file")?.into()),
                "--scenario" => {
                    let known = || format!("--scenario needs one of: {}", scenarios::SCENARIOS.map(|(name, _)| name).join(", "));
                    read.plan = args.next().and_then(|name| scenarios::plan(&name, seed)).with_context(known)?;
                }
                "--replicated" => replicated = true,
                "--break" => break_rule(args.next())?,
                "--forgetful" => read.forgetful = true,
                other => {
                    bail!("'{other}' is no option: there are --scenario NAME, --trace FILE, --replicated, --break RULE and --forgetful")
                }
            }
        }
        read.plan.replicated |= replicated;
        Ok(read)
    }
}

fn break_rule(rule: Option<String>) -> Result<()> {
    const RULES: [&str; 4] = ["ack-after-one-sync", "seal-one-replica", "take-lower-report", "trust-damaged-replica"];
    let rule = rule.filter(|rule| RULES.contains(&rule.as_str())).with_context(|| format!("--break needs one of: {}", RULES.join(", ")))?;
    anyhow::ensure!(fail::has_failpoints(), "--break needs failpoints: use the binary that `cargo test` builds");
    fail::cfg(rule, "return").map_err(anyhow::Error::msg)
}

fn main() -> Result<ExitCode> {
    let args = Args::read()?;
    if std::env::var(RANDOM).ok() != Some(args.seed.to_string()) {
        // The same program, from its beginning.
        let mut again = Command::new(std::env::current_exe()?);
        return Err(again.args(std::env::args_os().skip(1)).env(RANDOM, args.seed.to_string()).exec().into());
    }
    let outcome = run_on_a_thread(args)?;
    print!("{outcome}");
    Ok(if outcome.wrong.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// A new thread, because hash keys and generators are a thread's.
fn run_on_a_thread(args: Args) -> Result<Outcome> {
    let Args { seed, plan, trace, forgetful } = args;
    let (tell, ended) = mpsc::channel();
    let body = move || {
        let plan = Plan { forgetful, ..plan };
        // Nobody waits any more only if this has taken too long.
        let _ = tell.send(run(seed, plan, trace.as_deref(), &TICKS));
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(body)?;
    match receive_while_advancing(&ended, LONGEST_TICK, || TICKS.load(Ordering::Relaxed)) {
        Ok(outcome) => outcome,
        Err(RecvTimeoutError::Timeout) => bail!("seed {seed}: virtual time has stood still for {LONGEST_TICK:?}"),
        Err(RecvTimeoutError::Disconnected) => bail!("seed {seed}: the run has panicked"),
    }
}

/// Times out only if `ticks` stays the same for `timeout`, so that the verdict of a seed does not depend on the machine's load.
fn receive_while_advancing<T>(ended: &Receiver<T>, timeout: Duration, mut ticks: impl FnMut() -> u64) -> Result<T, RecvTimeoutError> {
    loop {
        let before = ticks();
        match ended.recv_timeout(timeout) {
            Err(RecvTimeoutError::Timeout) if ticks() != before => {}
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_run_is_awaited_and_a_stuck_one_is_not() {
        let (tell, ended) = mpsc::channel();
        let mut count = 0;
        let slow = || {
            count += 1;
            if count == 10 {
                tell.send("ended").unwrap();
            }
            count
        };
        assert_eq!(receive_while_advancing(&ended, Duration::ZERO, slow), Ok("ended"));
        assert_eq!(receive_while_advancing(&ended, Duration::ZERO, || 7), Err(RecvTimeoutError::Timeout));
    }
}
