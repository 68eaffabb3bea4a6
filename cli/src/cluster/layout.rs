//! The addresses and process ids of a local cluster, stored as `cluster.json` in its folder.

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::path::Path;

const FILE: &str = "cluster.json";
/// RPC stays on this machine.
const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// A port is released before its process starts. These lie below the ephemeral ports, which any new connection could take meanwhile.
const PORTS: Range<u16> = 10_000..30_000;
/// The number of random ports to try before the operating system chooses one.
const PORT_ATTEMPTS: u32 = 100;

/// All processes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The object store.
    pub store: String,
    pub masters: Vec<ProcessEntry>,
    pub tabletservers: Vec<ProcessEntry>,
    pub gateways: Vec<ProcessEntry>,
}

/// One process of the cluster and its address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessEntry {
    /// Its folder and log file are called so.
    pub name: String,
    pub address: SocketAddr,
    /// `None` while it does not run.
    pub pid: Option<u32>,
}

/// The requested process counts, store and address.
#[derive(Clone, Debug)]
pub struct LayoutSpec {
    pub store: String,
    pub masters: u16,
    pub tabletservers: u16,
    pub gateways: u16,
    /// Of the first gateway.
    pub listen: SocketAddr,
}

impl Layout {
    /// Loads the folder's layout and resizes it to the requested counts. The store and the number of masters cannot change.
    pub fn load_and_resize(dir: &Path, requested: &LayoutSpec) -> Result<Self> {
        let known = Self::read(dir)?;
        if let Some(known) = &known
            && (known.store != requested.store || known.masters.len() != usize::from(requested.masters))
        {
            bail!(
                "'{}' is the folder of a cluster with {} masters on '{}': start it with these settings, or choose another folder with --dir",
                dir.display(),
                known.masters.len(),
                known.store
            );
        }
        let known = known.unwrap_or(Self { store: requested.store.clone(), masters: vec![], tabletservers: vec![], gateways: vec![] });
        // Held until all are known, so that no port is found twice.
        let mut held = Vec::new();
        Ok(Self {
            store: known.store,
            masters: entries("master", requested.masters, &known.masters, &mut held)?,
            tabletservers: entries("tabletserver", requested.tabletservers, &known.tabletservers, &mut held)?,
            gateways: gateways(requested, &mut held)?,
        })
    }

    fn read(dir: &Path) -> Result<Option<Self>> {
        let path = dir.join(FILE);
        match std::fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).with_context(|| format!("'{}'", path.display())),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e).with_context(|| format!("cannot read '{}'", path.display())),
        }
    }

    /// Writes it whole or not at all.
    pub fn write(&self, dir: &Path) -> Result<()> {
        let (path, staged) = (dir.join(FILE), dir.join("cluster.json.new"));
        let written = std::fs::write(&staged, serde_json::to_vec_pretty(self)?).and_then(|()| std::fs::rename(&staged, &path));
        written.with_context(|| format!("cannot write '{}'", path.display()))
    }

    /// Addresses of all masters, as an option takes them.
    pub fn master_addresses(&self) -> String {
        self.masters.iter().map(|m| m.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// All seats, masters first.
    pub fn entries_mut(&mut self) -> impl Iterator<Item = &mut ProcessEntry> {
        self.masters.iter_mut().chain(&mut self.tabletservers).chain(&mut self.gateways)
    }
}

/// Known seats keep their addresses: the others have written them down.
fn entries(role: &str, requested: u16, known: &[ProcessEntry], held: &mut Vec<TcpListener>) -> Result<Vec<ProcessEntry>> {
    let entry = |n: usize| -> Result<ProcessEntry> {
        let address = match known.get(n) {
            Some(entry) => entry.address,
            None => free(LOOPBACK, "--listen", held)?,
        };
        Ok(ProcessEntry { name: format!("{role}-{}", n + 1), address, pid: None })
    };
    (0..usize::from(requested)).map(entry).collect()
}

fn gateways(requested: &LayoutSpec, held: &mut Vec<TcpListener>) -> Result<Vec<ProcessEntry>> {
    let entry = |(n, address): (u16, SocketAddr)| ProcessEntry { name: format!("gateway-{n}"), address, pid: None };
    Ok((1..).zip(consecutive(requested.listen, requested.gateways, "--listen", held)?).map(entry).collect())
}

/// `count` free addresses from `first` on, which is the value of `option`.
pub fn consecutive(first: SocketAddr, count: u16, option: &str, held: &mut Vec<TcpListener>) -> Result<Vec<SocketAddr>> {
    let address = |n: u16| {
        let port = if first.port() == 0 { 0 } else { first.port().checked_add(n).context("no port above 65535")? };
        free(SocketAddr::new(first.ip(), port), option, held)
    };
    (0..count).map(address).collect()
}

/// The address, or with port 0 a free one.
fn free(address: SocketAddr, option: &str, held: &mut Vec<TcpListener>) -> Result<SocketAddr> {
    let taken = || {
        format!(
            "cannot listen on {address}: stop the process that uses it, or choose another address with {option} (port 0 picks a free port)"
        )
    };
    let chosen = if address.port() == 0 { bind_random_port(address.ip()) } else { None };
    let listener = chosen.map_or_else(|| TcpListener::bind(address), Ok).with_context(taken)?;
    let bound = listener.local_addr()?;
    held.push(listener);
    Ok(bound)
}

fn bind_random_port(ip: IpAddr) -> Option<TcpListener> {
    let random = RandomState::new();
    (0..PORT_ATTEMPTS).find_map(|attempt| {
        let offset = u16::try_from(random.hash_one(attempt) % u64::from(PORTS.end - PORTS.start)).ok()?;
        TcpListener::bind((ip, PORTS.start + offset)).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(masters: u16, tabletservers: u16) -> LayoutSpec {
        LayoutSpec { store: "/bucket".into(), masters, tabletservers, gateways: 2, listen: LOOPBACK }
    }

    #[test]
    fn a_folder_keeps_its_addresses_and_takes_more_servers() {
        let dir = tempfile::tempdir().unwrap();
        let first = Layout::load_and_resize(dir.path(), &requested(3, 1)).unwrap();
        let mut ports: Vec<_> = first.masters.iter().chain(&first.tabletservers).chain(&first.gateways).map(|s| s.address.port()).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 6);
        assert!(ports.iter().all(|port| PORTS.contains(port)), "{ports:?}");
        first.write(dir.path()).unwrap();
        let second = Layout::load_and_resize(dir.path(), &requested(3, 2)).unwrap();
        assert_eq!((&second.masters, &second.tabletservers[0]), (&first.masters, &first.tabletservers[0]));
        let other = Layout::load_and_resize(dir.path(), &requested(1, 2)).unwrap_err().to_string();
        assert!(other.contains("3 masters") && other.contains("--dir"), "{other}");
    }
}
