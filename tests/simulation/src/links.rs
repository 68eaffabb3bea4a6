//! Link cuts, as TCP experiences them: no handshake completes, and the bytes of open connections wait until the cut ends.

use parking_lot::Mutex;
use std::task::{Context, Poll, Waker};

/// A broken direction between two hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    pub from: String,
    pub to: String,
    /// Only the listening port of `to` is blocked, so the connections that `to` opens still work.
    pub only_port: bool,
}

/// What the client side of a connection does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Connect,
    Send,
    Receive,
}

/// The current cuts, and the tasks that wait for one to end.
#[derive(Debug, Default)]
pub struct Cuts(Mutex<(Vec<Cut>, Vec<Waker>)>);

impl Cuts {
    /// Begins or ends a cut.
    pub fn set(&self, cut: Cut, is_cut: bool) {
        let (cuts, waiting) = &mut *self.0.lock();
        if is_cut {
            cuts.push(cut);
        } else {
            cuts.retain(|other| *other != cut);
            waiting.drain(..).for_each(Waker::wake);
        }
    }

    /// Ready if `client` can take this step on a connection to `server`.
    pub fn poll(&self, client: &str, server: &str, step: Step, context: &Context<'_>) -> Poll<()> {
        let (cuts, waiting) = &mut *self.0.lock();
        let blocks = |cut: &Cut| {
            let outbound = cut.from == client && cut.to == server && step != Step::Receive;
            outbound || (cut.from == server && cut.to == client && step != Step::Send && !cut.only_port)
        };
        if !cuts.iter().any(blocks) {
            return Poll::Ready(());
        }
        waiting.push(context.waker().clone());
        Poll::Pending
    }
}
