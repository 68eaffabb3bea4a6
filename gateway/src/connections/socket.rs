//! A TCP socket that reports reads to its connection's [`Activity`], and that the watchdog can check for a disconnect.

use super::activity::Activity;
use futures::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tls::Accepted;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};

/// The slices of a response up to this size are joined, because `send` takes a shorter path through the kernel than `writev`.
const MAX_JOINED_BYTES: usize = 1 << 10;

/// A handle of a client's socket.
#[derive(Clone)]
pub struct Socket {
    /// Only the connection's task takes this lock, and only for one poll.
    stream: Arc<Mutex<Accepted>>,
    activity: Arc<Activity>,
}

impl Socket {
    /// Wraps an accepted stream.
    pub fn new(stream: Accepted, activity: Arc<Activity>) -> Self {
        Self { stream: Arc::new(Mutex::new(stream)), activity }
    }

    fn stream(&self) -> MutexGuard<'_, Accepted> {
        self.stream.lock()
    }

    /// Whether the client has closed its side. Hyper misses that while it has unparsed bytes, such as a pipelined request.
    pub fn is_closed(&self) -> bool {
        let ready = self.stream().socket().and_then(|socket| socket.ready(Interest::READABLE).now_or_never());
        ready.is_some_and(|ready| ready.is_ok_and(|ready| ready.is_read_closed()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut *self.stream()).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.activity.record_read(&buffer.filled()[before..]);
        }
        polled
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream()).poll_write(cx, bytes)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if slices.iter().map(|slice| slice.len()).sum::<usize>() > MAX_JOINED_BYTES {
            return Pin::new(&mut *self.stream()).poll_write_vectored(cx, slices);
        }
        let (mut joined, mut end) = ([0_u8; MAX_JOINED_BYTES], 0);
        for slice in slices {
            joined[end..end + slice.len()].copy_from_slice(slice);
            end += slice.len();
        }
        self.poll_write(cx, &joined[..end])
    }

    fn is_write_vectored(&self) -> bool {
        self.stream().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream()).poll_shutdown(cx)
    }
}
