//! Entry dispatch: applies one Raft entry to the cluster state atomically, and returns the reply.
//!
//! The state's version grows only if the entry changed something.

use super::derived::{
    change_log, claims, commands, cuts, definitions, environments, expired_inputs, publishing, resync, retirement, seeds,
};
use super::tables::{
    alerts, ddl, former_inputs, indexes, lineage, maintenance, managed_backups, quarantine, retention, snapshots, subjects, system,
    table_procedures, watermarks,
};
use super::tablets::{assignment, fences, procedures, servers, tablet_gc};
use super::{ClusterState, Fence, WHY_SCHEDULE, backups, lost_wal, records, restored, statements, undo};
use crate::entry::{Change, Entry, Operation};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::Author;
use protocol::rpc::master::{Command, Reply, TableAdminCommand};

/// Runs `entry`: all of it, or on an error nothing. A batch must be [split](Entry::into_members) first.
///
/// # Errors
/// Of the command; see [`Command`].
pub fn apply(state: &mut ClusterState, entry: &Entry) -> Result<Reply> {
    let mut next = state.clone();
    let reply = match &entry.what {
        Operation::Command(command) => {
            let nobody = Author::default();
            let (author, audited) = match &command.0 {
                Command::By { author, audited, .. } => (author, *audited),
                _ => (&nobody, false),
            };
            if let Command::WriteRecords { writes, with: Some(_), .. } = command.0.without_author() {
                records::write(&mut next, writes, entry.at)?;
            }
            let reply = match command.0.plain() {
                // The membership is not in this state. The entry only makes the audit record.
                Command::RemoveMaster { .. } if audited => done(),
                plain => run_command(&mut next, plain, entry.at)?,
            };
            undo::follow_command(state, &mut next, &command.0, entry.at)?;
            retention::follow_command(state, &mut next, entry.at)?;
            subjects::follow_command(state, &mut next, entry.at)?;
            expired_inputs::follow_command(state, &mut next, entry.at);
            change_log::note(state, &mut next, command.0.without_author(), author, audited, entry.at);
            // Entries of log format 1 are not audited, and must not do this. It follows the audit record, which omits repeats.
            if audited {
                commands::supersede_planned_runs(state, &mut next, command.0.plain());
            }
            reply
        }
        Operation::Change(change) => {
            run_change(&mut next, change, entry.at)?;
            done()
        }
        Operation::Batch(_) => return Err(Error::internal("a batch must be applied one command at a time")),
    };
    former_inputs::follow(state, &mut next);
    undo::history::follow_tables(state, &mut next, entry.at);
    backups::follow(state, &mut next, entry.at)?;
    backups::collect_imports(state, &mut next);
    indexes::follow(state, &mut next, entry.at);
    cuts::follow(state, &mut next, entry);
    if next != *state {
        next.version += 1;
        *state = next;
    }
    Ok(at_version(reply, state.version))
}

fn run_command(state: &mut ClusterState, command: &Command, at: Micros) -> Result<Reply> {
    match command {
        Command::CreateTable { spec } => ddl::create_raw(state, spec).map(|table| shown(&table)),
        Command::ChangeTable { spec } => {
            ddl::check_subject_change(state, spec).and_then(|()| ddl::change_raw(state, spec)).map(|table| shown(&table))
        }
        Command::CreateSeed { environment, spec } => {
            let table = seeds::create(state, environment, spec, at)?;
            definitions::follow_inputs(state, at);
            Ok(shown(&table))
        }
        Command::TableAdmin { action } => run_table_admin(state, action, at),
        Command::DropTable { name } => undo::dropped::drop_table(state, name, at).map(|()| done()),
        Command::ApplyDefinitions { sources, put, remove, base, seeds } => {
            definitions::change(state, &definitions::ApplyRequest { sources, put, remove, base: *base, seeds }, at).map(|()| done())
        }
        Command::Promote { environment, expected, base, handovers, completes } => {
            definitions::check_base(state, *base)?;
            if undo::restore_sources(state, environment)? {
                return Ok(done());
            }
            environments::promote(state, environment, expected, handovers, *completes, at).map(|()| done())
        }
        Command::DropEnvironment { environment } if undo::forget(state, environment) => Ok(done()),
        Command::DropEnvironment { environment } => environments::drop(state, environment, at).map(|()| done()),
        Command::PauseDerived { name, paused } => commands::pause(state, name, *paused).map(|()| done()),
        Command::MarkDirty { name, windows } => commands::mark_dirty(state, name, windows).map(|()| done()),
        Command::OrderRuns { name, order } => commands::order(state, name, order, at).map(|()| done()),
        Command::Claim { table, fingerprint, windows, whole, runner, short_ttl, .. } => claims::claim(
            state,
            &claims::ClaimRequest { table: *table, fingerprint, windows, whole: *whole, runner, short_ttl: *short_ttl },
            at,
        ),
        Command::Publish(publish) => publishing::publish(state, publish, at).map(|version| Reply::Published { version, catalog: 0 }),
        Command::Abandon { claim, record } => claims::abandon(state, *claim, record.as_deref(), at).map(|()| done()),
        Command::MoveCursors { table, fingerprint, inputs, version } => {
            publishing::move_cursors(state, *table, fingerprint, inputs, *version).map(|()| done())
        }
        Command::Cuts(proposal) => {
            cuts::propose(state, proposal, at);
            Ok(done())
        }
        Command::CatchUp { tables } => {
            publishing::catch_up(state, tables);
            Ok(done())
        }
        Command::ClearRunRecords { runs } => {
            runs.iter().for_each(|run| drop(state.outbox.remove(run)));
            Ok(done())
        }
        Command::ClearChangeRecords { upto } => {
            state.changes.retain(|c| c.change > *upto);
            Ok(done())
        }
        Command::Raise { alert } => alerts::raise(state, alert, at).map(|()| done()),
        Command::Settle { table, trouble, since } => {
            alerts::settle(state, (*table, *trouble), *since, at);
            Ok(done())
        }
        Command::TakeNotice { notice, taken } => alerts::take(state, *notice, *taken, at).map(|()| done()),
        Command::EndNotice { notice } => {
            state.notices.remove(notice);
            Ok(done())
        }
        Command::WriteRecords { writes, with: None, .. } => records::write(state, writes, at).map(|()| done()),
        Command::WriteRecords { .. } => Err(Error::invalid("writes of records cannot be nested")),
        Command::ReleaseTable { table } if !state.is_quarantined(*table) => Ok(done()),
        Command::ReleaseTable { table } => {
            quarantine::release(state, *table, at)?;
            backups::follow_name(state, *table, at);
            Ok(done())
        }
        Command::Backups { action } => backups::run_command(state, action, at),
        Command::ExpireSamples(step) => retention::expire(state, *step).map(|()| done()),
        Command::EndGracePeriod { table } => {
            undo::end_grace(state, *table);
            Ok(done())
        }
        Command::By { .. } => Err(Error::invalid("a command can have only one author")),
        Command::SetWatermark { name, at } => watermarks::set(state, name, *at).map(|()| done()),
        Command::RegisterServer => Ok(Reply::Registered { server: servers::register(state) }),
        Command::Begin { procedure } => procedures::begin(state, procedure, "operator", at).map(|procedure| Reply::Begun { procedure }),
        Command::Maintain { table, tablet, work } => {
            maintenance::begin(state, table, *tablet, *work, at).map(|procedure| Reply::Begun { procedure })
        }
        Command::Cancel { procedure } if state.maintenance.contains_key(procedure) => {
            maintenance::fail(state, *procedure, "cancelled", at);
            Ok(done())
        }
        Command::Cancel { procedure } => match table_procedures::cancel(state, *procedure, at)? {
            true => Ok(done()),
            false => procedures::cancel(state, *procedure, "cancelled", at).map(|()| done()),
        },
        Command::ProtectTable { name, protected } => ddl::protect(state, name, *protected).map(|()| done()),
        Command::TakeSnapshot { table, name, expires_after } => {
            table_procedures::take_snapshot(state, table, name, *expires_after, "operator", at).map(|procedure| Reply::Begun { procedure })
        }
        Command::DropSnapshot { table, name } => table_procedures::drop_snapshot(state, table, name, at).map(|()| done()),
        Command::ScheduleSnapshots { table, schedule } => snapshots::schedule(state, table, *schedule).map(|()| done()),
        Command::CloneTable { source, name, allow_unprotected } => {
            table_procedures::clone_table(state, source, name, *allow_unprotected, at).map(|procedure| Reply::Begun { procedure })
        }
        Command::BackupTable { source, location } => {
            table_procedures::backup_table(state, source, location, at).map(|procedure| Reply::Begun { procedure })
        }
        Command::RestoreTable { location, name, contents, .. } => {
            table_procedures::restore_table(state, location, name, contents.as_deref(), at).map(|procedure| Reply::Begun { procedure })
        }
        Command::Drain { server, drain } => servers::drain(state, *server, *drain).map(|()| done()),
        Command::AbandonWal { server, damaged } => lost_wal::abandon(state, *server, damaged, at).map(|()| done()),
        Command::PinHome { referrer, .. } | Command::NarrowPins { referrer, .. } if !state.may_hold(referrer) => {
            Err(Error::refused(format!("{referrer} is not being taken, so it cannot pin objects")))
        }
        Command::PinHome { home, referrer } => {
            state.pins.pin_home(*home, referrer);
            Ok(done())
        }
        Command::NarrowPins { referrer, objects } => {
            state.pins.narrow(referrer, objects);
            Ok(done())
        }
        Command::ReleasePins { referrer, objects } => {
            state.pins.release(referrer, objects);
            Ok(done())
        }
        // The entry's own index is the number.
        Command::NewMaster { .. } => Ok(done()),
        Command::KeepClaims { .. }
        | Command::OpenIngest { .. }
        | Command::CloseIngest { .. }
        | Command::GetCatalog { .. }
        | Command::JoinMaster { .. }
        | Command::RemoveMaster { .. }
        | Command::EnableCommits
        | Command::ListMasters
        | Command::ListServers
        | Command::ListTablets { .. }
        | Command::ListProcedures
        | Command::ListSnapshots
        | Command::ListLeftovers
        | Command::ListLostWrites { .. }
        | Command::ReportPods { .. }
        | Command::ExchangeReports { .. }
        | Command::Telemetry(_)
        | Command::Deletable { .. } => Err(Error::internal("this command is handled by the leader and must not be in the Raft log")),
    }
}

fn run_table_admin(state: &mut ClusterState, command: &TableAdminCommand, at: Micros) -> Result<Reply> {
    let begun = |procedure| Reply::Begun { procedure };
    match command {
        TableAdminCommand::Create { spec, protected } => ddl::create_new(state, spec, *protected).map(|table| shown(&table)),
        TableAdminCommand::Alter(alteration) => ddl::alter(state, alteration).map(|table| shown(&table)),
        TableAdminCommand::CreateBackup { table, backup } => managed_backups::create(state, table, backup, at).map(begun),
        TableAdminCommand::Undo(command) => undo::dropped::run(state, command, at).map(|()| done()),
        TableAdminCommand::RebuildIndexes { indexes, keep_serving } => {
            indexes::rebuild(state, indexes, *keep_serving, at);
            Ok(done())
        }
        TableAdminCommand::Ddl(change) => statements::apply(state, change, at).map(|()| done()),
        TableAdminCommand::SetLineage { table, expected, lineage } => lineage::set(state, *table, expected, lineage).map(|()| done()),
        TableAdminCommand::CopyBackup(backup) => managed_backups::copy(state, backup, at).map(begun),
        TableAdminCommand::UpdateBackup(backup) => managed_backups::update(state, backup, at).map(|()| done()),
        TableAdminCommand::DeleteBackup(name) => managed_backups::delete(state, name, at).map(|()| done()),
        TableAdminCommand::Restore { backup, name, resource } => managed_backups::restore(state, backup, name, resource, at).map(begun),
    }
}

fn run_change(state: &mut ClusterState, change: &Change, at: Micros) -> Result<()> {
    match change {
        Change::CreateSystemTables => system::create_first_system(state)?,
        Change::SystemTables(specs) => system::upgrade_system_tables(state, &specs.0)?,
        Change::ServerStarted { server, incarnation, address, log } => servers::started(state, (*server, *incarnation), address, *log, at)?,
        Change::ServerDead { server, incarnation } => servers::dead(state, *server, *incarnation, at),
        Change::Assign(assignments) => assignments.iter().for_each(|a| assignment::assign(state, a, at)),
        Change::LogFenced { server, incarnation, position } => {
            fences::fenced(state, Fence { server: *server, incarnation: *incarnation, position: *position });
        }
        Change::TabletsOpened(opened) => {
            opened.iter().for_each(|(id, epoch)| assignment::opened(state, *id, *epoch));
            fences::prune(state);
        }
        Change::TabletsClosed(closed) => {
            for (id, epoch) in closed {
                procedures::closed(state, *id, *epoch, at);
                tablet_gc::closed(state, *id);
            }
            fences::prune(state);
        }
        // What cannot begin any more was overtaken.
        Change::Begin { procedure, why } => drop(procedures::begin(state, &procedure.0, why, at)),
        Change::BeginOnAnyWal { procedure, why } => drop(procedures::begin_on_any_wal(state, &procedure.0, why, at)),
        Change::ForgetServers(ids) => servers::forget(state, ids),
        Change::RecallServer { server, incarnation } => servers::recall(state, *server, *incarnation),
        Change::SplitChosen { procedure, at: key } => procedures::chosen(state, *procedure, key.as_ref(), at),
        Change::Derived { procedure } => procedures::derived(state, *procedure, at),
        Change::DeriveFailed { procedure, error } => procedures::failed(state, *procedure, error, at),
        Change::GiveUp { procedure, error } => drop(procedures::cancel(state, *procedure, error, at)),
        // A schedule that asks for what cannot be was overtaken.
        Change::TakeSnapshot { table, name } => drop(table_procedures::take_snapshot(state, table, name, None, WHY_SCHEDULE, at)),
        Change::SnapshotPart { procedure, part } => table_procedures::part(state, *procedure, part, at),
        Change::OutlivedSnapshots(outlived) => table_procedures::drop_outlived(state, outlived),
        Change::SnapshotGone(id) => snapshots::gone(state, *id),
        Change::TableDone { procedure } => {
            let derived = backups::install_derived(state, *procedure, at);
            quarantine::finish_procedure(state, *procedure, at)?;
            derived.into_iter().for_each(|table| backups::follow_name(state, table, at));
        }
        Change::Backup(step) => backups::run_step(state, &step.0, at)?,
        Change::TableFailed { procedure, error } => table_procedures::fail(state, *procedure, error, at),
        Change::TabletsMaintained { procedure, tablets } => maintenance::succeeded(state, *procedure, tablets, at),
        Change::MaintenanceFailed { procedure, error } => maintenance::fail(state, *procedure, error, at),
        Change::TabletEnded(tablet) => tablet_gc::done(state, *tablet),
        Change::ForgetRetired => {
            undo::dropped::expire(state, at);
            retirement::forget_retired(state, at);
        }
        Change::ExpireClaims(expired) => expired.iter().for_each(|c| claims::abort(state, *c, at)),
        Change::Verified { table, ahead: false } => restored::verified(state, *table),
        Change::Verified { table, ahead: true } => restored::ahead(state, *table),
        Change::Resynced { table, found } => resync::resync(state, *table, found, at),
        Change::WalAbandoned { tablet, epoch, has_lost } => lost_wal::abandoned(state, *tablet, *epoch, *has_lost, at)?,
        Change::Settled { table, applied, dropped } => publishing::settled(state, *table, *applied, dropped),
        Change::Ingesting(tables) => watermarks::ingesting(state, tables),
        Change::All(changes) => changes.iter().try_for_each(|change| run_change(state, change, at))?,
    }
    Ok(())
}

/// A reply whose catalog version [`apply`] fills in.
fn done() -> Reply {
    Reply::Done { catalog: 0 }
}

/// As [`done`], with a table.
fn shown(table: &Table) -> Reply {
    Reply::Table { table: Box::new(table.clone()), catalog: 0 }
}

fn at_version(reply: Reply, version: u64) -> Reply {
    match reply {
        Reply::Done { .. } => Reply::Done { catalog: version },
        Reply::Table { table, .. } => Reply::Table { table, catalog: version },
        Reply::Published { version: published, .. } => Reply::Published { version: published, catalog: version },
        other => other,
    }
}
