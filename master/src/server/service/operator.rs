//! Operator commands during a rolling upgrade: admits flushes and compactions, and turns on the audit of administrative commands.
//!
//! Both need log format 2. A master of release 0.1.0 cannot decode [`Command::Maintain`]. It would also apply an audited command
//! without making its record, and its state would then differ from the leader's.

use crate::backup;
use crate::server::node::Node;
use crate::server::{members, submit};
use common::{Error, Result};
use protocol::catalog::Author;
use protocol::rpc::master::{Command, Reply};
use std::sync::Arc;

/// Carries out a client's command.
///
/// # Errors
/// Those of the command; `FailedPrecondition` for a flush or compaction unless all masters are upgraded.
pub(super) async fn execute(node: &Arc<Node>, command: Command) -> Result<Reply> {
    if matches!(command.plain(), Command::Maintain { .. }) && !all_upgraded(node).await {
        return Err(Error::refused(
            "cannot flush or compact: a master runs an older release, or has not answered since the leader started; upgrade, start or \
             remove that master",
        ));
    }
    let (author, what) = match command {
        Command::By { author, what, .. } => (author, *what),
        plain => return submit::submit(node, plain).await,
    };
    let what = match what {
        Command::RemoveMaster { node: id } => return remove_master(node, id, author).await,
        Command::RestoreTable { location, name, .. } => {
            node.check_leads()?;
            let contents = Some(Box::new(backup::read(&location).await?.contents()));
            Command::RestoreTable { location, name, contents }
        }
        other => other,
    };
    let audited = what.is_recorded() && can_audit(node, &author).await;
    submit::submit(node, Command::By { author, what: Box::new(what), audited }).await
}

/// Whether all masters read log format 2. The others are asked again if not, because one may have joined or restarted just now.
async fn all_upgraded(node: &Node) -> bool {
    if !node.control.all_upgraded() {
        node.control.refresh_formats().await;
    }
    node.control.all_upgraded()
}

async fn can_audit(node: &Node, author: &Author) -> bool {
    let upgraded = all_upgraded(node).await;
    if !upgraded {
        tracing::warn!(who = %author.who, "not all masters are known to be upgraded; system.changes omits administrative commands");
    }
    upgraded
}

/// Removes a master and records that. A leader that removes itself cannot commit afterwards, so it makes the record first.
async fn remove_master(node: &Arc<Node>, id: u64, author: Author) -> Result<Reply> {
    if id == node.id && node.control.has_other_voters() {
        members::check_remaining_voters(node, id)?;
        record_removal(node, id, author).await;
        return members::remove(node, id).await;
    }
    let reply = members::remove(node, id).await?;
    record_removal(node, id, author).await;
    Ok(reply)
}

async fn record_removal(node: &Arc<Node>, id: u64, author: Author) {
    if !can_audit(node, &author).await {
        return;
    }
    let record = Command::By { author, what: Box::new(Command::RemoveMaster { node: id }), audited: true };
    if let Err(e) = submit::submit(node, record).await {
        tracing::warn!(node = id, error = %e, "cannot record the removal of a master in system.changes");
    }
}
