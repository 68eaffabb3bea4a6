//! Sockets to one server: TCP, TLS, and the channel binding of SCRAM.

use super::options::Options;
use bytes::BytesMut;
use connector_api::{Certificate, Connection, Failure, Result, Verification};
use ring::digest;
use socket2::{SockRef, TcpKeepalive};
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ProtocolVersion;
use tokio_rustls::rustls::pki_types::ServerName;

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for S {}

/// One host of a connection, and one way to encrypt.
pub(crate) struct Endpoint {
    pub connection: Connection,
    pub options: Options,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) encryption: Option<Verification>,
}

/// A socket that is ready for the startup message.
pub(crate) struct Channel {
    pub socket: Box<dyn Socket>,
    /// The hash of the server's certificate, as `tls-server-end-point` of RFC 5929.
    pub binding: Option<Vec<u8>>,
}

impl Endpoint {
    pub fn user(&self) -> Result<&str> {
        let user = self.connection.address.user.as_deref();
        user.ok_or_else(|| Failure::incompatible("the url has no user: write postgres://USER@HOST/DATABASE"))
    }

    pub fn database(&self) -> Result<&str> {
        let name = Some(self.connection.address.database.as_str()).filter(|name| !name.is_empty());
        name.ok_or_else(|| Failure::incompatible("the url has no database: write postgres://USER@HOST/DATABASE"))
    }

    /// Limits the time of a login.
    pub async fn in_time<T>(&self, login: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.options.connect_timeout;
        let late = |_| Failure::transient(format!("PostgreSQL has not answered in {limit:?}: check the url and the firewall"));
        tokio::time::timeout(limit, login).await.map_err(late)?
    }

    /// `wrap` adds a layer below TLS.
    pub async fn open<S: Socket + 'static>(&self, wrap: fn(TcpStream) -> io::Result<S>) -> Result<Channel> {
        let Self { host, port, options, .. } = self;
        let unreachable = |e: io::Error| Failure::transient(format!("cannot connect to {host}:{port}: {e}"));
        let mut stream = wrap(self.dial().await.map_err(unreachable)?)?;
        let Some(verification) = self.encryption else { return Ok(Channel { socket: Box::new(stream), binding: None }) };
        let mut config = Arc::unwrap_or_clone(self.connection.tls.clone().unwrap_or_default().client_config_with(verification)?);
        config.enable_sni = options.sends_server_name;
        if options.is_tls_direct {
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        } else {
            let mut request = BytesMut::new();
            postgres_protocol::message::frontend::ssl_request(&mut request);
            stream.write_all(&request).await?;
            if stream.read_u8().await? != b'S' {
                let remedy = "set ssl = on there, or remove `tls` and sslmode from the connection";
                return Err(Failure::transient(format!("{host}:{port} offers no TLS: {remedy}")));
            }
        }
        let name = ServerName::try_from(host.clone()).map_err(Failure::incompatible)?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(unreachable)?;
        let session = stream.get_ref().1;
        if options.needs_tls13 && session.protocol_version() != Some(ProtocolVersion::TLSv1_3) {
            return Err(Failure::transient(format!("{host}:{port} offers no TLS 1.3: lower the option ssl_min_protocol_version")));
        }
        let binding = session.peer_certificates().and_then(|chain| end_point(chain.first()?));
        Ok(Channel { socket: Box::new(stream), binding })
    }

    async fn dial(&self) -> io::Result<TcpStream> {
        let stream = match self.options.host_address {
            Some(address) => TcpStream::connect((address, self.port)).await?,
            None => TcpStream::connect((self.host.as_str(), self.port)).await?,
        };
        stream.set_nodelay(true)?;
        if let Some(wanted) = self.options.keepalives {
            let keepalive = wanted.idle.into_iter().fold(TcpKeepalive::new(), TcpKeepalive::with_time);
            let keepalive = wanted.interval.into_iter().fold(keepalive, TcpKeepalive::with_interval);
            SockRef::from(&stream).set_tcp_keepalive(&wanted.count.into_iter().fold(keepalive, TcpKeepalive::with_retries))?;
        }
        #[cfg(target_os = "linux")]
        SockRef::from(&stream).set_tcp_user_timeout(self.options.tcp_user_timeout)?;
        Ok(stream)
    }
}

/// The certificate's hash, by the function of its signature. SHA-256 stands in for MD5 and SHA-1.
fn end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
    const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];
    let function = match Certificate::parse(certificate)?.signature_algorithm.split_last()? {
        (4 | 5 | 11, RSA) | (2, ECDSA) => &digest::SHA256,
        (12, RSA) | (3, ECDSA) => &digest::SHA384,
        (13, RSA) | (4, ECDSA) => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(function, certificate).as_ref().to_vec())
}

/// Hands a channel to `tokio-postgres` as if it had negotiated the TLS itself, which is its only way to learn the binding.
pub(super) struct Negotiated;

impl TlsConnect<Channel> for Negotiated {
    type Stream = Channel;
    type Error = Infallible;
    type Future = Ready<Result<Channel, Infallible>>;

    fn connect(self, channel: Channel) -> Self::Future {
        ready(Ok(channel))
    }
}

impl TlsStream for Channel {
    fn channel_binding(&self) -> ChannelBinding {
        self.binding.clone().map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Channel {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Channel {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
