//! The main function of a stage worker: limits its own memory, follows the catalog, and serves stages until its parent exits.

use super::wire::{ALIVE_INTERVAL, Alive, Setup};
use crate::logging;
use anyhow::{Context, Result};
use cluster_client::Cluster;
use common::time::SystemClock;
use protocol::rpc::net::{Net, Tcp};
use protocol::rpc::stage_server;
use query::process::{introduce, limit, pipe};
use std::io::{stdin, stdout};
use std::process::ExitCode;

/// Runs `stele stage-worker`.
pub async fn serve() -> Result<ExitCode> {
    introduce("stele-stages");
    let _logging = logging::start_role("stage-worker", "warn")?;
    let Some(message) = next_message() else { return Ok(ExitCode::SUCCESS) };
    let setup: Setup = pipe::decode(&message)?;
    tls::inherit()?;
    exit_with_parent()?;
    limit(setup.memory_bytes, None)?;
    // Running out of memory is an expected way to exit, and a core dump would be gigabytes.
    let _ = rlimit::Resource::CORE.set(0, 0);
    query::spill::inherit();

    let cluster = Cluster::connect(&setup.masters, SystemClock::shared()).await.context("the stage worker has no catalog")?;
    let routes = query::stage_service(cluster.clone(), setup.memory_bytes, runner::execute::parallel::codec)?;
    let taken = || format!("the stage worker cannot listen on {}: choose another address with `stage_listen`", setup.listen);
    let listening = Tcp.listen(setup.listen).await.with_context(taken)?;
    // A task on the threads that execute stages, so that the messages stop if those threads hang.
    tokio::spawn(report_alive(listening.address.port()));
    tokio::select! {
        served = stage_server::serve(routes, listening, setup.cluster, &setup.token) => served?,
        why = cluster.rejected() => return Err(why).context("the stage worker has lost its cluster"),
    }
    Ok(ExitCode::SUCCESS)
}

fn next_message() -> Option<Vec<u8>> {
    pipe::read(&mut stdin().lock())
}

/// Waits for the end of stdin on a separate thread, so that the process exits with its parent even in the middle of a stage.
fn exit_with_parent() -> Result<()> {
    let wait = || {
        while next_message().is_some() {}
        std::process::exit(0)
    };
    std::thread::Builder::new().name("parent".into()).spawn::<_, ()>(wait).context("cannot start a thread")?;
    Ok(())
}

async fn report_alive(port: u16) {
    while send(&Alive { port, memory_bytes: resident_bytes() }).is_ok() {
        tokio::time::sleep(ALIVE_INTERVAL).await;
    }
}

fn send(message: &Alive) -> common::Result<()> {
    let mut output = stdout().lock();
    pipe::write(&mut output, &pipe::encode(message)?)?;
    pipe::flush(&mut output)
}

/// The anonymous resident memory of this process, or 0 on a system without `/proc`.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kib.unwrap_or_default() * 1024
}
