//! Whose changes of the cluster these are: said once, where a request begins, and noted with each command that it leads to.

use protocol::catalog::Author;
use protocol::rpc::master::Command;

tokio::task_local! {
    static AUTHOR: Author;
}

/// Does `work`; what it changes of tables and definitions is noted in `system.changes` as this author's.
pub async fn noted<T>(author: Author, work: impl Future<Output = T>) -> T {
    AUTHOR.scope(author, work).await
}

/// The command with its author, if it changes what is noted and somebody has said who.
pub(super) fn with_current_author(command: Command) -> Command {
    let is_noted = matches!(
        command,
        Command::ApplyDefinitions { .. }
            | Command::Promote { .. }
            | Command::DropEnvironment { .. }
            | Command::ChangeTable { .. }
            | Command::DropTable { .. }
            | Command::PauseDerived { .. }
            | Command::MarkDirty { .. }
            | Command::OrderRuns { .. }
    );
    match AUTHOR.try_with(Author::clone) {
        Ok(author) if is_noted => Command::By { author, what: Box::new(command) },
        _ => command,
    }
}
