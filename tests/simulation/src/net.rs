//! turmoil's network as the roles' [`Net`]; each write is an event of the trace.

use crate::links::{Cuts, Step};
use crate::trace::Trace;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use protocol::rpc::net::{Io, Listening, Net, SharedNet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::{TcpListener, TcpStream};

/// The network as one host sees it.
#[derive(Clone, Debug)]
pub struct SimNet {
    host: Arc<str>,
    trace: Trace,
    cuts: Arc<Cuts>,
}

impl SimNet {
    /// Of this host.
    #[must_use]
    pub fn shared(host: &str, trace: &Trace, cuts: &Arc<Cuts>) -> SharedNet {
        Arc::new(Self { host: host.into(), trace: trace.clone(), cuts: cuts.clone() })
    }

    fn wire(&self, stream: TcpStream, peer: String) -> Io {
        Io::new(Wire { stream, host: self.host.clone(), peer, trace: self.trace.clone(), cuts: self.cuts.clone() })
    }
}

impl Net for SimNet {
    fn listen(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Listening>> {
        async move {
            let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, at.port())).await?;
            let address = listener.local_addr()?;
            let me = self.clone();
            let incoming = stream::unfold((listener, me), |(listener, me)| async {
                let accepted = listener.accept().await.map(|(stream, from)| me.wire(stream, from.to_string()));
                Some((accepted, (listener, me)))
            });
            Ok(Listening { address, incoming: incoming.boxed() })
        }
        .boxed()
    }

    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<Io>> {
        let me = self.clone();
        async move {
            me.trace.note(&me.host, format_args!("dials {address}"));
            std::future::poll_fn(|cx| me.cuts.poll(&me.host, host_of(&address), Step::Connect, cx)).await;
            let stream = TcpStream::connect(address.as_str()).await?;
            Ok(me.wire(stream, address))
        }
        .boxed()
    }
}

fn host_of(address: &str) -> &str {
    address.split(':').next().unwrap_or(address)
}

/// Cuts act on the client's end, whose `peer` has a host name.
struct Wire {
    stream: TcpStream,
    host: Arc<str>,
    peer: String,
    trace: Trace,
    cuts: Arc<Cuts>,
}

impl AsyncRead for Wire {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.cuts.poll(&self.host, host_of(&self.peer), Step::Receive, cx));
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.cuts.poll(&self.host, host_of(&self.peer), Step::Send, cx));
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        if let Poll::Ready(Ok(n)) = &written {
            self.trace.note(&self.host, format_args!("→ {} {n} B {:08x}", self.peer, crc32c::crc32c(&buf[..*n])));
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
