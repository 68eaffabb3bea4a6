//! Peer probe: tells a broken link from a slow process.
//!
//! The kernel completes a TCP handshake however busy the process is. Only a failed handshake therefore counts against a link.

use crate::links::Contact;
use crate::rpc::net::SharedNet;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::time::timeout;

/// The time that a probe waits for an answer or a handshake.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Awaits `call`, an RPC to `address`. For a peer that has missed its previous probe (`is_suspect`), it also tries a handshake.
pub async fn probe_peer<T>(
    net: &SharedNet,
    address: &str,
    is_suspect: bool,
    call: impl Future<Output = Option<T>>,
) -> (Contact, Option<T>) {
    let link = async { if is_suspect { handshake(net, address).await } else { Contact::Slow } };
    match tokio::join!(timeout(PROBE_TIMEOUT, call), link) {
        (Ok(Some(answer)), _) => (Contact::Answered, Some(answer)),
        (_, link) => (link, None),
    }
}

async fn handshake(net: &SharedNet, address: &str) -> Contact {
    match timeout(PROBE_TIMEOUT, net.dial(address.to_owned())).await {
        Ok(Ok(_)) => Contact::Slow,
        Ok(Err(e)) if e.kind() == ErrorKind::ConnectionRefused => Contact::Refused,
        _ => Contact::Unreachable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::net::Tcp;

    #[tokio::test]
    async fn a_process_that_never_accepts_is_slow_and_not_unreachable() {
        let (net, listener) = (Tcp::shared(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let address = listener.local_addr().unwrap().to_string();
        assert_eq!(probe_peer(&net, &address, true, async { None::<()> }).await.0, Contact::Slow);
        drop(listener);
        assert_eq!(probe_peer(&net, &address, true, async { None::<()> }).await.0, Contact::Refused);
        assert_eq!(probe_peer(&net, &address, true, async { Some(7) }).await, (Contact::Answered, Some(7)));
    }
}
