//! A loopback TCP proxy that adds latency to every response without limiting throughput.
//!
//! It copies bytes on plain threads and parses nothing, so it costs little CPU even in a debug build.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

const CHUNK_BYTES: usize = 256 << 10;
/// Chunks of one connection that wait for their time. The server is slowed down beyond that.
const MAX_QUEUED_CHUNKS: usize = 256;

/// A proxy that runs until the process ends.
pub struct DelayProxy {
    address: SocketAddr,
    latency_micros: Arc<AtomicU64>,
}

impl DelayProxy {
    /// Forwards connections to `upstream`.
    pub fn start(upstream: SocketAddr, latency: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Self { address: listener.local_addr().unwrap(), latency_micros: Arc::default() };
        proxy.set_latency(latency);
        let latency_micros = proxy.latency_micros.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // The client of a connection that fails here sees it closed.
                let _ = forward(client, upstream, latency_micros.clone());
            }
        });
        proxy
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the latency, also of open connections.
    pub fn set_latency(&self, latency: Duration) {
        self.latency_micros.store(latency.as_micros() as u64, Ordering::Relaxed);
    }
}

/// Starts the threads of one connection. They end when either side closes it.
fn forward(mut client: TcpStream, upstream: SocketAddr, latency_micros: Arc<AtomicU64>) -> io::Result<()> {
    let mut server = TcpStream::connect(upstream)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_server) = (client.try_clone()?, server.try_clone()?);
    let (queue, queued) = mpsc::sync_channel::<(Instant, Vec<u8>)>(MAX_QUEUED_CHUNKS);
    thread::spawn(move || {
        read_chunks(&mut from_client, |chunk| to_server.write_all(chunk).is_ok());
        to_server.shutdown(Shutdown::Write)
    });
    thread::spawn(move || {
        let due = || Instant::now() + Duration::from_micros(latency_micros.load(Ordering::Relaxed));
        read_chunks(&mut server, |chunk| queue.send((due(), chunk.to_vec())).is_ok());
    });
    thread::spawn(move || {
        for (due, chunk) in queued {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            client.write_all(&chunk)?;
        }
        client.shutdown(Shutdown::Both)
    });
    Ok(())
}

/// Passes chunks to `deliver` until the stream ends or `deliver` returns false.
fn read_chunks(stream: &mut TcpStream, mut deliver: impl FnMut(&[u8]) -> bool) {
    let mut buffer = vec![0; CHUNK_BYTES];
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        if !deliver(&buffer[..length]) {
            return;
        }
    }
}
