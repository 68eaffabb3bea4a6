//! Starts the processes in order, says when one ends, and ends them in the opposite order.

use super::LocalArgs;
use super::credentials::{Credentials, TOKEN_FILE};
use super::layout::{Layout, LayoutSpec, ProcessEntry, consecutive};
use super::member::Member;
use crate::role::{FolderLock, PgPort, ShutdownSignal, print_status};
use anyhow::{Context, Result};
use futures::future::{join_all, select_all};
use protocol::config::MasterConfig;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

/// Bytes of all memtables, and of decoded blocks, of each tablet server: they share a machine.
const MEMTABLE_BYTES: &str = "67108864";
const CACHE_BYTES: &str = "134217728";
const ZONES: [&str; 3] = ["local-a", "local-b", "local-c"];

/// Runs them until told to end.
pub async fn run(args: LocalArgs) -> Result<ExitCode> {
    let _lock = FolderLock::take(&args.dir)?;
    let dir = args.dir.canonicalize().with_context(|| format!("cannot resolve the folder '{}'", args.dir.display()))?;
    let store = args.store.clone().unwrap_or_else(|| dir.join("bucket").display().to_string());
    let (masters, tabletservers, gateways) = (args.masters, args.tabletservers, args.gateways);
    let layout = Layout::load_and_resize(&dir, &LayoutSpec { store, masters, tabletservers, gateways, listen: args.listen })?;
    let pg_addresses = args.pg_listen.map_or(Ok(Vec::new()), |first| consecutive(first, gateways, "--pg-listen", &mut Vec::new()))?;
    let credentials = Credentials::prepare(&dir, args.auth)?;
    if !credentials.client_facing.is_empty() {
        print_status(&format!("authentication is on: the admin token is in {}", dir.join(TOKEN_FILE).display()));
    } else if let Some(open) = std::iter::once(args.listen).chain(args.pg_listen).find(|address| !address.ip().is_loopback()) {
        eprintln!("warning: authentication is off, so anyone who reaches {open} can read, change and delete all data: pass --auth");
    }
    let mut signals = ShutdownSignal::listen()?;
    let mut cluster = Local { dir: &dir, layout, pg_addresses, members: [Vec::new(), Vec::new(), Vec::new()] };
    let started = tokio::select! {
        started = cluster.start(&credentials, &args.log) => started.map(|()| true),
        () = signals.requested() => Ok(false),
    };
    if matches!(started, Ok(true)) {
        cluster.say_ready()?;
        cluster.watch(&mut signals).await?;
    }
    let ended = tokio::select! {
        ended = cluster.end() => ended?,
        // Dropped, they are killed.
        () = signals.requested() => false,
    };
    started?;
    Ok(if ended { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

struct Local<'a> {
    dir: &'a Path,
    layout: Layout,
    /// One for each gateway, or none.
    pg_addresses: Vec<SocketAddr>,
    /// Masters, tablet servers, gateways.
    members: [Vec<Member>; 3],
}

impl Local<'_> {
    async fn start(&mut self, credentials: &Credentials, log: &str) -> Result<()> {
        let (dir, store, masters) = (self.dir, self.layout.store.clone(), self.layout.master_addresses());
        let first = self.layout.masters[0].address.to_string();
        let founder = dir.join(&self.layout.masters[0].name);
        let config = MasterConfig::new(self.layout.masters[0].address, founder, store.clone());
        master::bootstrap_cluster(&config).await.context("cannot bootstrap the cluster")?;
        // The others find the first master running.
        for (n, entry) in self.layout.masters.iter_mut().enumerate() {
            let folder = dir.join(&entry.name).display().to_string();
            let mut arguments = vec!["master", "--data-dir", &folder, "--store", &store, "--zone", ZONES[n % ZONES.len()]];
            if n > 0 {
                arguments.extend(["--masters", &first]);
            }
            self.members[0].push(start(dir, entry, &arguments, &credentials.client_facing).await?);
        }
        let servers = self.layout.tabletservers.iter_mut().zip(ZONES.into_iter().cycle()).map(|(entry, zone)| {
            let (store, masters) = (&store, &masters);
            async move {
                let folder = dir.join(&entry.name).display().to_string();
                let arguments =
                    ["tabletserver", "--data-dir", &folder, "--store", store, "--masters", masters, "--log", log, "--zone", zone];
                let sizes = ["--memtable-bytes", MEMTABLE_BYTES, "--cache-bytes", CACHE_BYTES];
                start(dir, entry, &[&arguments[..], &sizes].concat(), &credentials.internal).await
            }
        });
        self.members[1] = join_all(servers).await.into_iter().collect::<Result<_>>()?;
        let gateways = self.layout.gateways.iter_mut().enumerate().map(|(n, entry)| {
            let (masters, pg_listen) = (&masters, self.pg_addresses.get(n).map_or_else(|| "off".to_owned(), ToString::to_string));
            async move { start(dir, entry, &["gateway", "--masters", masters, "--pg-listen", &pg_listen], &credentials.client_facing).await }
        });
        self.members[2] = join_all(gateways).await.into_iter().collect::<Result<_>>()?;
        Ok(())
    }

    fn say_ready(&self) -> Result<()> {
        self.layout.write(self.dir)?;
        let mut lines = vec![format!("all processes are listed in {}", self.dir.join("cluster.json").display())];
        let Layout { gateways, masters, .. } = &self.layout;
        lines.extend(gateways.iter().map(|g| format!("  REST at http://{}, docs at http://{}/docs", g.address, g.address)));
        lines.extend(
            gateways.iter().chain(masters).map(|entry| format!("  console of {} at http://{}/console/", entry.name, entry.address)),
        );
        lines
            .extend(self.pg_addresses.iter().filter_map(|address| PgPort::Open(*address).describe()).map(|url| format!("  psql at {url}")));
        print_status(&format!("{}\nready", lines.join("\n")));
        Ok(())
    }

    /// Until told to end, or until nobody is left.
    async fn watch(&mut self, signals: &mut ShutdownSignal) -> Result<()> {
        while self.members.iter().any(|group| !group.is_empty()) {
            let all = self.members.iter_mut().flatten().map(|m| Box::pin(async move { (m.name.clone(), m.ended().await) }));
            let (name, status) = tokio::select! {
                (one, _, _) = select_all(all) => one,
                () = signals.requested() => return Ok(()),
            };
            self.members.iter_mut().for_each(|group| group.retain(|m| m.name != name));
            self.layout.entries_mut().filter(|s| s.name == name).for_each(|s| s.pid = None);
            self.layout.write(self.dir)?;
            let status = status.map_or_else(|e| e.to_string(), |s| s.to_string());
            print_status(&format!("{name} has ended: {status}; its log is {}", self.dir.join(format!("{name}.log")).display()));
        }
        print_status("all processes have exited");
        Ok(())
    }

    /// Clients before servers. Whether all ended well.
    async fn end(&mut self) -> Result<bool> {
        let mut well = true;
        for group in self.members.iter_mut().rev() {
            let ended = join_all(group.drain(..).map(Member::end)).await;
            well &= ended.into_iter().all(|well| well);
        }
        self.layout.entries_mut().for_each(|s| s.pid = None);
        self.layout.write(self.dir)?;
        Ok(well)
    }
}

async fn start(dir: &Path, entry: &mut ProcessEntry, arguments: &[&str], security: &[String]) -> Result<Member> {
    let arguments: Vec<&str> = arguments.iter().copied().chain(security.iter().map(String::as_str)).collect();
    let member = Member::start(dir, entry, &arguments).await?;
    print_status(&format!("{:<16} {:<22} process {}", entry.name, entry.address, entry.pid.unwrap_or_default()));
    Ok(member)
}
