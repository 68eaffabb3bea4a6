//! Checks of a single command.

use crate::json;
use crate::upgrade::repair_backup;
use common::limits::MAX_RPC_MESSAGE_BYTES;
use common::schema::{MAX_GC_RULE_DEPTH, MAX_SPLIT_VALUE_DEPTH};
use common::{Error, Result};
use protocol::catalog::RecordWrite;
use protocol::rpc::master::Command;

/// Bytes of a command as JSON. A log entry is replicated in one RPC message.
pub(super) const MAX_COMMAND_BYTES: usize = 64 << 20;
/// Bytes of the author, reason and commit of a change as JSON. They stay in the catalog until `system.changes` has them.
pub(super) const MAX_AUTHOR_BYTES: usize = 1 << 20;
/// Bytes of the key of a replicated record.
const MAX_RECORD_KEY_BYTES: usize = 512;
/// Levels that the state, the catalog, a heartbeat or a backup may add around a part of a command.
const DEPTH_MARGIN: usize = 32;
/// Nested arrays and objects of a command as JSON.
const MAX_COMMAND_DEPTH: usize = json::PARSER_DEPTH - DEPTH_MARGIN;
/// Round trips after which a command must be stable.
const MAX_ROUND_TRIPS: usize = 16;

const _: () = assert!(MAX_COMMAND_BYTES < MAX_RPC_MESSAGE_BYTES);
// A command wraps a GC rule or a split value in fewer than 16 levels.
const _: () = assert!(2 * MAX_GC_RULE_DEPTH + 16 < MAX_COMMAND_DEPTH && MAX_SPLIT_VALUE_DEPTH + 16 < MAX_COMMAND_DEPTH);

/// Checks the limits of a command, and returns it in a form that encoding and decoding do not change.
pub(super) fn validate(mut command: Command) -> Result<Command> {
    command.declared_specs().into_iter().try_for_each(|spec| spec.check_limits())?;
    if matches!(&command, Command::By { author, .. } if json::exceeds(author, MAX_AUTHOR_BYTES)) {
        return Err(Error::invalid(format!("the author and reason of the change exceed {MAX_AUTHOR_BYTES} bytes: shorten them")));
    }
    if let Command::WriteRecords { writes, .. } = command.without_author() {
        writes.iter().try_for_each(check_record)?;
    }
    repair_backup(&mut command);
    stable_form(command)
}

fn check_record(write: &RecordWrite) -> Result<()> {
    if write.key.len() > MAX_RECORD_KEY_BYTES || !write.key.contains('/') {
        return Err(Error::invalid(format!("a record key must be namespace/name, in at most {MAX_RECORD_KEY_BYTES} bytes")));
    }
    Ok(())
}

/// Parsing can change the last digit of a float. Followers decode an entry more often than the leader, so only a fixed point
/// gives every master the same state.
fn stable_form(mut command: Command) -> Result<Command> {
    for _ in 0..MAX_ROUND_TRIPS {
        let decoded = round_trip(&command)?;
        if decoded == command {
            return Ok(command);
        }
        command = decoded;
    }
    Err(Error::invalid("the command changes when it is stored and read back: write the numbers in split_at with fewer digits"))
}

fn round_trip(command: &Command) -> Result<Command> {
    let text = serde_json::to_string(command).map_err(|e| Error::invalid(format!("the command cannot be encoded: {e}")))?;
    if text.len() > MAX_COMMAND_BYTES {
        return Err(Error::invalid(format!(
            "the change takes {} bytes; at most {MAX_COMMAND_BYTES} are allowed: shorten it, or apply it in several parts",
            text.len()
        )));
    }
    let depth = json::depth(&text);
    if depth > MAX_COMMAND_DEPTH {
        return Err(Error::invalid(format!("the command is nested {depth} levels deep; at most {MAX_COMMAND_DEPTH} are allowed")));
    }
    serde_json::from_str(&text).map_err(|e| Error::invalid(format!("the command cannot be read back: {e}")))
}
