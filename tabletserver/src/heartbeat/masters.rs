//! Finding a master that answers.

use common::ids::ServerId;
use common::{Error, ErrorKind, Result, limits};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::{Mutex, MutexGuard};
use protocol::rpc::Json;
use protocol::rpc::channel;
use protocol::rpc::master::{Command, Reply};
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::net::SharedNet;
use protocol::rpc::peer_check::master_error;
use std::time::Duration;
use tonic::transport::Channel;

/// How long a new server waits for a leader to give it an id.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of one registration attempt at one master.
const REGISTER_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a command at one master. The next master is tried after it.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Passes over all masters for one command. They outlast a leadership transfer.
const MAX_COMMAND_ROUNDS: usize = 3;
/// The head start of a connection attempt over the next one, as in Happy Eyeballs (RFC 8305).
const CONNECT_STAGGER: Duration = Duration::from_millis(250);

/// A client of the master at `address`.
async fn connect(net: &SharedNet, address: &str) -> Result<MasterClient<Channel>> {
    let connected = channel::connect(net, address).await.map_err(|e| e.context("master"))?;
    Ok(MasterClient::new(connected)
        .max_decoding_message_size(limits::MAX_RPC_MESSAGE_BYTES)
        .max_encoding_message_size(limits::MAX_RPC_MESSAGE_BYTES))
}

/// Connects to the first reachable address from index `first` on, wrapping around. Returns its index and a client.
///
/// The attempts overlap, because two connect timeouts in a row would outlast a lease.
pub(super) async fn connect_any(net: &SharedNet, addresses: &[String], first: usize) -> Result<(usize, MasterClient<Channel>)> {
    let mut order = (first..addresses.len()).chain(0..first);
    let mut attempts = FuturesUnordered::new();
    let mut last = Error::invalid("no master address is configured");
    loop {
        if let Some(at) = order.next() {
            attempts.push(async move { (at, connect(net, &addresses[at]).await) });
        }
        match tokio::time::timeout(CONNECT_STAGGER, attempts.next()).await {
            Ok(Some((at, Ok(client)))) => return Ok((at, client)),
            Ok(Some((_, Err(e)))) => last = e,
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

/// The id of a new tablet server, from whichever master leads.
///
/// # Errors
/// `Unavailable` if none gives one for a minute, naming the last reason; `FailedPrecondition` if a master belongs to another
/// cluster.
pub async fn register(net: &SharedNet, masters: &[String]) -> Result<ServerId> {
    let mut last = Error::invalid("no master address is configured");
    let attempts = async {
        loop {
            for address in masters {
                match tokio::time::timeout(REGISTER_ATTEMPT_TIMEOUT, ask(net, address)).await {
                    Ok(Ok(server)) => return Ok(server),
                    Ok(Err(e)) if e.kind == ErrorKind::FailedPrecondition => return Err(e),
                    Ok(Err(e)) => last = e.context(format!("master {address}")),
                    Err(_) => last = Error::deadline(format!("master {address} does not answer")),
                }
                tracing::debug!(error = %last, "no server id yet");
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    let given = tokio::time::timeout(REGISTER_TIMEOUT, attempts).await;
    given.map_err(|_| {
        Error::unavailable(format!("no master gave this tablet server an id within {} s; last: {last}", REGISTER_TIMEOUT.as_secs()))
    })?
}

/// Whichever master answers, over one connection as long as it does: each tablet that opens has something to ask.
pub struct Masters {
    net: SharedNet,
    addresses: Vec<String>,
    /// Held for a copy or a replacement.
    connected: Mutex<Option<MasterClient<Channel>>>,
}

impl Masters {
    /// One of these.
    #[must_use]
    pub fn new(net: SharedNet, addresses: Vec<String>) -> Self {
        Self { net, addresses, connected: Mutex::new(None) }
    }

    fn connected(&self) -> MutexGuard<'_, Option<MasterClient<Channel>>> {
        self.connected.lock()
    }

    /// Submits a command to the first master that answers; a refusal is an answer.
    ///
    /// # Errors
    /// Of the command; `Unavailable` if no master can be reached.
    pub async fn submit(&self, command: &Command) -> Result<Reply> {
        for _ in 1..MAX_COMMAND_ROUNDS {
            match self.submit_once(command).await {
                Err(e) if is_no_answer(&e) => {}
                answer => return answer,
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.submit_once(command).await
    }

    async fn submit_once(&self, command: &Command) -> Result<Reply> {
        let document = Json::of_command(command)?;
        let mut last = Error::invalid("no master address is configured");
        let kept = self.connected().clone();
        if let Some(client) = kept {
            match send(client, &document).await {
                Err(e) if is_no_answer(&e) => *self.connected() = None,
                answer => return answer,
            }
        }
        for address in &self.addresses {
            let answer = async {
                let client = connect(&self.net, address).await?;
                Ok((send(client.clone(), &document).await, client))
            };
            match answer.await {
                Ok((Err(e), _)) | Err(e) if is_no_answer(&e) => last = e.context(format!("master {address}")),
                Ok((answer, client)) => {
                    *self.connected() = Some(client);
                    return answer;
                }
                Err(e) => return Err(e),
            }
        }
        Err(last)
    }
}

async fn send(mut client: MasterClient<Channel>, document: &Json) -> Result<Reply> {
    let answer = tokio::time::timeout(COMMAND_TIMEOUT, client.submit(document.clone())).await;
    answer.map_err(|_| Error::deadline("no answer"))?.map_err(Error::from)?.into_inner().to_reply()
}

fn is_no_answer(e: &Error) -> bool {
    matches!(e.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded | ErrorKind::NotMine)
}

async fn ask(net: &SharedNet, address: &str) -> Result<ServerId> {
    let answer = connect(net, address)
        .await?
        .submit(Json::of_command(&Command::RegisterServer)?)
        .await
        .map_err(|status| master_error(address, status))?;
    match answer.into_inner().to_reply()? {
        Reply::Registered { server } => Ok(server),
        other => Err(Error::internal(format!("unexpected reply to a request for a server id: {other:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use futures::future::BoxFuture;
    use protocol::rpc::net::{Io, Listening, Net};
    use std::io;
    use std::net::SocketAddr;
    use std::sync::Arc;

    /// Only `up:1` accepts connections. Attempts at other addresses hang.
    #[derive(Debug, Default)]
    struct OneHost(Mutex<Vec<tokio::io::DuplexStream>>);

    impl Net for OneHost {
        fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Listening>> {
            std::future::pending().boxed()
        }

        fn dial(&self, address: String) -> BoxFuture<'static, io::Result<Io>> {
            if address != "up:1" {
                return std::future::pending().boxed();
            }
            let (near, far) = tokio::io::duplex(1 << 16);
            self.0.lock().push(far);
            std::future::ready(Ok(Io::new(near))).boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn deleted_masters_do_not_use_up_the_lease() {
        let net: SharedNet = Arc::new(OneHost::default());
        let addresses = ["up:1", "gone:1", "gone:2"].map(String::from);
        let began = tokio::time::Instant::now();
        assert_eq!(connect_any(&net, &addresses, 1).await.unwrap().0, 0);
        assert!(began.elapsed() < CONNECT_STAGGER * 3, "virtual time: {:?}", began.elapsed());
        assert_eq!(connect_any(&net, &addresses[1..], 0).await.unwrap_err().kind, ErrorKind::Unavailable);
    }
}
