//! Read coalescing for the replication socket.
//!
//! The WAL sender flushes every message. A prompt reader makes it pay for one TCP segment and one wakeup each time, which costs more
//! than the decoding. This socket pauses when it has drained a busy stream, so that the kernels merge the messages.
//!
//! It is registered with the reactor only while it waits for data. Otherwise each segment would still wake the reactor's thread.

use futures::FutureExt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, Interest, ReadBuf};
use tokio::time::{Instant, sleep};

/// Long enough for the TCP window to fill. With 5 ms, most messages still get a segment of their own.
const PAUSE: Duration = Duration::from_millis(25);
/// A slower stream is read without pauses. This is about 5,000 small transactions a second.
const BUSY_BYTES_PER_SECOND: f64 = 1e6;
/// The least data from which the rate is computed.
const SAMPLE_BYTES: usize = 32 << 10;
/// A smaller read shows that the sender has no backlog.
const DRAINED_BYTES: usize = 4 << 10;
const BUFFER_BYTES: usize = 64 << 10;

type Wait = Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>;

pub(super) struct CoalescingSocket {
    /// It does not block.
    socket: TcpStream,
    sample_start: Instant,
    sample_bytes: usize,
    before_read: Option<Wait>,
    before_write: Option<Wait>,
}

impl CoalescingSocket {
    /// The buffer keeps reads large below TLS.
    pub fn buffered(socket: tokio::net::TcpStream) -> io::Result<BufReader<Self>> {
        let this =
            Self { socket: socket.into_std()?, sample_start: Instant::now(), sample_bytes: 0, before_read: None, before_write: None };
        Ok(BufReader::with_capacity(BUFFER_BYTES, this))
    }

    fn readiness(&self, interest: Interest) -> io::Result<Wait> {
        let registered = tokio::net::TcpStream::from_std(self.socket.try_clone()?)?;
        Ok(Box::pin(async move { registered.ready(interest).await.map(drop) }))
    }

    fn record_read(&mut self, bytes: usize) {
        self.sample_bytes += bytes;
        if bytes < DRAINED_BYTES && self.sample_bytes >= SAMPLE_BYTES {
            if self.sample_bytes as f64 >= BUSY_BYTES_PER_SECOND * self.sample_start.elapsed().as_secs_f64() {
                self.before_read = Some(Box::pin(sleep(PAUSE).map(Ok)));
            }
            (self.sample_start, self.sample_bytes) = (Instant::now(), 0);
        }
    }
}

fn poll_wait(wait: &mut Option<Wait>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    let outcome = ready!(wait.as_mut().map_or(Poll::Ready(Ok(())), |wait| wait.as_mut().poll(cx)));
    *wait = None;
    Poll::Ready(outcome)
}

impl AsyncRead for CoalescingSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(poll_wait(&mut self.before_read, cx))?;
            // A large row leaves a large buffer behind, which would be zeroed for each read.
            let room = buffer.remaining().min(BUFFER_BYTES);
            match self.socket.read(buffer.initialize_unfilled_to(room)) {
                Ok(bytes) => {
                    buffer.advance(bytes);
                    self.record_read(bytes);
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.before_read = Some(self.readiness(Interest::READABLE)?),
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl AsyncWrite for CoalescingSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            ready!(poll_wait(&mut self.before_write, cx))?;
            match self.socket.write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.before_write = Some(self.readiness(Interest::WRITABLE)?),
                outcome => return Poll::Ready(outcome),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.socket.shutdown(Shutdown::Write))
    }
}
