//! The cluster's state and how entries change it: pure data, pure functions, no clock, no I/O.
//!
//! An entry is run on a copy that replaces the state only if all of it succeeded, so a command that
//! fails changes nothing, by construction; copies share what is the same ([`ClusterState`]). Modules: `ids`, `rows` and `copying` hold the data; `tables`,
//! `system`, `tablets`, `servers`, `fences`, `procedures`, `endings`, `pins`, `snapshots`, `copies`, `clones`, `seeds`, `definitions`, `claims`, `publishing`, `orders`, `alerts` and `watermarks`
//! change one concern each; `changes` notes who has changed what; `restored` brings a copy up to date; `view`
//! derives what gateways and tablet servers see, `part` what one derived table depends on; `by_table` finds tablets and followers; `invariants`
//! says what always holds; `legacy` repairs specs that are nested too deeply.

mod derived;
pub mod invariants;
mod legacy;
mod model;
mod restored;
mod tables;
mod tablets;
mod upstream_closure;
mod view;

#[cfg(test)]
mod tests;

pub use derived::environments::overdue as overdue_retired;
pub use legacy::{apply_repaired, declared_specs, repair_backup, repair_state};
pub use model::by_table::ByTable;
pub use model::records::{Aborted, Claim, Definition, Derived, Fence, Life, Server, Tablet};
pub use model::table_procedure::{NewPart, TableProcedure, TableStep, TableWork};
pub use restored::{FAR, Found, FoundManifest, Restored, restore};
pub use tables::snapshots::{TableSnapshot, WHY_SCHEDULE, object_name};
pub use tables::system::{chosen_environments, lacking_system};
pub use tablets::pins::Pins;
pub use tablets::procedures::{Past, Step, UnderWay, parts};
pub use tablets::tablet_gc::Ending;
pub use upstream_closure::part_for;
pub use view::{catalog, catalog_changes, desired, desired_tablet, touched};

use crate::entry::{Change, Entry, What};
use common::ids::{ClaimId, ProcedureId, RunId, ServerId, TableId, TabletId};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use derived::{change_log, claims, commands, definitions, environments, publishing, seeds};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, Vector};
use model::ids::Ids;
use protocol::catalog::{Alert, AlertKind, Author, ChangeRecord, Notice, RunRecord};
use protocol::rpc::master::{Command, Reply, Schedule};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use tables::{alerts, ddl, snapshots, system, table_procedures, watermarks};
use tablets::{assignment, fences, procedures, servers, tablet_gc};

/// Everything that Raft keeps.
///
/// What can be many is in persistent maps: a clone shares all of them, a change copies a path, and two states are compared,
/// or told apart, in the time of what differs ([`OrdMap::diff`]).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    /// Grows with every change.
    pub version: u64,
    /// The numbers given last.
    ids: Ids,
    /// All tables.
    pub tables: OrdMap<TableId, Arc<Table>>,
    /// All tablets of those tables.
    pub tablets: OrdMap<TabletId, Tablet>,
    /// All servers that were ever registered.
    pub servers: OrdMap<ServerId, Server>,
    /// The ends of dead lives' logs, as long as some tablet may need them.
    pub fences: Vec<Fence>,
    /// Procedures under way.
    #[serde(default)]
    pub procedures: OrdMap<ProcedureId, UnderWay>,
    /// The newest that have ended, oldest first.
    #[serde(default)]
    pub past: Vector<Past>,
    /// Tablets that are no more, until their objects are deleted.
    #[serde(default)]
    pub ended: OrdMap<TabletId, Ending>,
    /// Who holds SSTables of other tablets.
    #[serde(default)]
    pub pins: Pins,
    /// Snapshots of tables, by the procedures that took them.
    #[serde(default)]
    pub snapshots: OrdMap<ProcedureId, Arc<TableSnapshot>>,
    /// Raw tables that snapshots are taken of again and again.
    #[serde(default)]
    pub schedules: OrdMap<TableId, Schedule>,
    /// Procedures on whole tables, under way and the newest that have ended.
    #[serde(default)]
    pub copies: OrdMap<ProcedureId, Arc<TableProcedure>>,
    /// Tables that cannot be dropped.
    #[serde(default)]
    pub protected: BTreeSet<TableId>,
    /// Lookup tables that environments have for themselves, and those that they have taken the place of; each with since when.
    #[serde(default)]
    pub seeds: OrdMap<TableId, Micros>,
    /// Applied definitions by the name of their table, the environment's mark included.
    pub definitions: OrdMap<String, Definition>,
    /// Definitions that others have taken the place of; their tables can be read until the time to undo is over.
    #[serde(default)]
    pub retired: OrdMap<String, Definition>,
    /// Grows with every change of definitions.
    #[serde(default)]
    pub definitions_version: u64,
    /// Where each derived table stands.
    pub derived: OrdMap<TableId, Derived>,
    /// Live claims.
    pub claims: OrdMap<ClaimId, Claim>,
    /// Watermarks set by loaders.
    pub watermarks: OrdMap<TableId, Micros>,
    /// Raw tables with an open bulk ingest.
    pub ingesting: BTreeSet<TableId>,
    /// Run records that are not yet in `system.runs`, oldest first.
    #[serde(with = "common::delta_sync::as_list")]
    pub outbox: OrdMap<RunId, RunRecord>,
    /// Changes that are not yet in `system.changes`, oldest first.
    #[serde(default)]
    pub changes: Vector<ChangeRecord>,
    /// What is wrong with derived tables, if somebody is to be told.
    #[serde(default, with = "common::delta_sync::as_list")]
    pub alerts: OrdMap<(TableId, AlertKind), Alert>,
    /// What somebody is yet to be told, by its number: oldest first.
    #[serde(default, with = "common::delta_sync::as_list")]
    pub notices: OrdMap<u64, Notice>,
}

/// Takes out of a map what is not to be kept; a map that keeps everything goes on sharing all of it.
fn retain<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, keep: impl Fn(&K, &V) -> bool) {
    let gone: Vec<K> = map.iter().filter(|(key, value)| !keep(key, value)).map(|(key, _)| key.clone()).collect();
    for key in &gone {
        map.remove(key);
    }
}

/// The keys that are new, other or gone in `to`, with what is there now.
pub(crate) fn differences<'a, K: Ord, V: PartialEq>(
    from: &'a OrdMap<K, V>,
    to: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>)> {
    from.diff(to).map(|item| match item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => (key, Some(value)),
        DiffItem::Remove(key, _) => (key, None),
    })
}

impl ClusterState {
    /// The table of this name.
    #[must_use]
    pub fn table_named(&self, name: &str) -> Option<&Arc<Table>> {
        self.tables.values().find(|t| t.name == name)
    }

    fn existing(&self, name: &str) -> Result<&Arc<Table>> {
        self.table_named(name).ok_or_else(|| Error::not_found(format!("table '{name}' does not exist")))
    }

    fn change_tablet(&mut self, id: TabletId, change: impl FnOnce(&mut Tablet)) {
        if let Some(tablet) = self.tablets.get_mut(&id) {
            change(tablet);
        }
    }

    /// The tablets of a table.
    pub fn tablets_of(&self, table: TableId) -> impl Iterator<Item = (TabletId, &Tablet)> {
        self.tablets.iter().filter(move |(_, t)| t.table == table).map(|(id, t)| (*id, t))
    }
}

/// Runs `entry`: all of it, or on an error nothing.
///
/// # Errors
/// Of the command; see [`Command`].
pub fn apply(state: &mut ClusterState, entry: &Entry) -> Result<Reply> {
    let mut next = state.clone();
    let reply = match &entry.what {
        What::Command(command) => {
            let nobody = Author::default();
            let author = if let Command::By { author, .. } = &command.0 { author } else { &nobody };
            let reply = run_command(&mut next, command.0.plain(), entry.at)?;
            change_log::note(state, &mut next, command.0.plain(), author, entry.at);
            reply
        }
        What::Change(change) => {
            run_change(&mut next, change, entry.at)?;
            done()
        }
    };
    if next != *state {
        next.version += 1;
        *state = next;
    }
    Ok(at_version(reply, state.version))
}

fn run_command(state: &mut ClusterState, command: &Command, at: Micros) -> Result<Reply> {
    match command {
        Command::CreateTable { spec } => ddl::create_raw(state, spec).map(|table| shown(&table)),
        Command::ChangeTable { spec } => ddl::change_raw(state, spec).map(|table| shown(&table)),
        Command::CreateSeed { environment, spec } => {
            let table = seeds::create(state, environment, spec, at)?;
            definitions::follow_inputs(state, at);
            Ok(shown(&table))
        }
        Command::DropTable { name } => ddl::drop_raw(state, name, at).map(|()| done()),
        Command::ApplyDefinitions { sources, put, remove, base, seeds } => {
            definitions::change(state, &definitions::Wanted { sources, put, remove, base: *base, seeds }, at).map(|()| done())
        }
        Command::Promote { environment, expected, base, handovers, completes } => {
            environments::check_base(state, *base)?;
            environments::promote(state, environment, expected, handovers, *completes, at).map(|()| done())
        }
        Command::DropEnvironment { environment } => environments::drop(state, environment, at).map(|()| done()),
        Command::PauseDerived { name, paused } => definitions::pause(state, name, *paused).map(|()| done()),
        Command::MarkDirty { name, windows } => definitions::mark_dirty(state, name, windows).map(|()| done()),
        Command::OrderRuns { name, order } => commands::order(state, name, order, at).map(|()| done()),
        Command::Claim { table, fingerprint, windows, whole, runner } => {
            claims::claim(state, &claims::Wanted { table: *table, fingerprint, windows, whole: *whole, runner }, at)
        }
        Command::Publish(publish) => publishing::publish(state, publish, at).map(|version| Reply::Published { version, catalog: 0 }),
        Command::Abandon { claim, record } => claims::abandon(state, *claim, record.as_deref(), at).map(|()| done()),
        Command::MoveCursors { table, fingerprint, inputs, version } => {
            publishing::move_cursors(state, *table, fingerprint, inputs, *version).map(|()| done())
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
        Command::By { .. } => Err(Error::invalid("a command has one author")),
        Command::SetWatermark { name, at } => watermarks::set(state, name, *at).map(|()| done()),
        Command::RegisterServer => Ok(Reply::Registered { server: servers::register(state) }),
        Command::Begin { procedure } => procedures::begin(state, procedure, "operator", at).map(|procedure| Reply::Begun { procedure }),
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
        Command::CloneTable { source, name } => {
            table_procedures::clone_table(state, source, name, at).map(|procedure| Reply::Begun { procedure })
        }
        Command::BackupTable { source, location } => {
            table_procedures::backup_table(state, source, location, at).map(|procedure| Reply::Begun { procedure })
        }
        Command::RestoreTable { location, name, contents } => {
            table_procedures::restore_table(state, location, name, contents.as_deref(), at).map(|procedure| Reply::Begun { procedure })
        }
        Command::Drain { server, drain } => servers::drain(state, *server, *drain).map(|()| done()),
        Command::PinHome { referrer, .. } | Command::NarrowPins { referrer, .. } if !state.may_hold(referrer) => {
            Err(Error::refused(format!("{referrer} is not being taken: it can hold nothing")))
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
        | Command::GetCatalog
        | Command::JoinMaster { .. }
        | Command::RemoveMaster { .. }
        | Command::ListMasters
        | Command::ListServers
        | Command::ListTablets { .. }
        | Command::ListProcedures
        | Command::ListSnapshots
        | Command::Deletable { .. } => Err(Error::internal("this command is the leader's, not for the Raft log")),
    }
}

fn run_change(state: &mut ClusterState, change: &Change, at: Micros) -> Result<()> {
    match change {
        Change::CreateSystemTables => system::create_first_system(state)?,
        Change::SystemTables(specs) => system::follow_system(state, &specs.0)?,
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
        Change::SplitChosen { procedure, at: key } => procedures::chosen(state, *procedure, key.as_ref(), at),
        Change::Derived { procedure } => procedures::derived(state, *procedure, at),
        Change::DeriveFailed { procedure, error } => procedures::failed(state, *procedure, error, at),
        Change::GiveUp { procedure, error } => drop(procedures::cancel(state, *procedure, error, at)),
        // A schedule that asks for what cannot be was overtaken.
        Change::TakeSnapshot { table, name } => drop(table_procedures::take_snapshot(state, table, name, None, WHY_SCHEDULE, at)),
        Change::SnapshotPart { procedure, part } => table_procedures::part(state, *procedure, part, at),
        Change::OutlivedSnapshots(outlived) => table_procedures::drop_outlived(state, outlived),
        Change::SnapshotGone(id) => snapshots::gone(state, *id),
        Change::TableDone { procedure } => table_procedures::done(state, *procedure, at),
        Change::TableFailed { procedure, error } => table_procedures::fail(state, *procedure, error, at),
        Change::TabletEnded(tablet) => tablet_gc::done(state, *tablet),
        Change::ForgetRetired => environments::forget_retired(state, at),
        Change::ExpireClaims(expired) => expired.iter().for_each(|c| claims::abort(state, *c, at)),
        Change::Verified { table, ahead: false } => restored::verified(state, *table),
        Change::Verified { table, ahead: true } => restored::ahead(state, *table),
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
