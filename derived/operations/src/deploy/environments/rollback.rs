//! Rollback planning: the catalog goes in, and what each rollback would restore and leave comes out.

use super::stale_readers::Restorable;
use common::Result;
use common::ids::TableId;
use common::schema::{GRACE_PERIOD, Table, TableSpec};
use common::time::Micros;
use derived::{Artifact, rollup};
use protocol::catalog::{Catalog, Definition};
use protocol::environment::undo::{self, Effect, SourceChange, UndoRecord};
use protocol::environment::{self, NEXT, UNDO, split};
use protocol::rpc::master::UNDO_TTL;
use std::collections::BTreeMap;

/// The effects of rolling one change back.
#[derive(Clone, Debug, Default)]
pub struct RollbackPlan {
    /// The undo environment of the change.
    pub environment: String,
    /// The raw tables that get an earlier spec, with their ids.
    pub sources: Vec<(TableId, TableSpec)>,
    /// The effects of the change that the rollback cannot undo.
    pub irreversible: Vec<Effect>,
    /// The additions of the change, which stay.
    pub kept: Vec<Effect>,
    /// The later changes that are lost too, because a definition is restored as a whole.
    pub overwritten: Vec<Effect>,
}

/// The plans for all changes that can be rolled back at `now`, oldest first.
///
/// # Errors
/// `Internal` if an undo record does not decode.
pub fn plan_rollbacks(catalog: &Catalog, now: Micros) -> Result<Vec<RollbackPlan>> {
    let records = catalog.records_under(undo::RECORDS).filter(|record| now < record.written_at.after(UNDO_TTL));
    let records = records.map(|record| (&record.key[undo::RECORDS.len()..], record.written_at));
    let retired = catalog.retired.values().map(|definition| (definition.environment(), definition.applied_at));
    let seeds = catalog.seeds.iter().filter_map(|(id, since)| Some((environment::of(&catalog.table_by_id(*id)?.name), *since)));
    let mut changes = BTreeMap::new();
    for (name, at) in records.chain(retired).chain(seeds) {
        if let Some(number) = name.strip_prefix(UNDO).and_then(|number| number.parse::<u64>().ok()) {
            changes.entry(number).and_modify(|(_, first): &mut (&str, Micros)| *first = at.min(*first)).or_insert((name, at));
        }
    }
    let (newest, restorable) = (changes.keys().next_back().copied(), Restorable::of(catalog));
    let plan = |(number, (name, at)): (u64, (&str, Micros))| {
        let mut plan = RollbackPlan::of(catalog, name, now)?;
        plan.irreversible.extend(restorable.stale_readers(name));
        let is_pending = |built: &Definition| built.applied_at == at || (built.applied_at > at && Some(number) == newest);
        for built in catalog.definitions.values().filter(|built| built.environment() == NEXT && is_pending(built)) {
            let name = split(&built.name).1;
            let text = format!("the rebuild of {name}, which is not finished (`stele derived env drop {NEXT}` cancels it)");
            plan.irreversible.push(Effect::on(&name, text));
        }
        Ok(plan)
    };
    changes.into_iter().map(plan).collect()
}

impl RollbackPlan {
    fn of(catalog: &Catalog, environment: &str, now: Micros) -> Result<Self> {
        let record = catalog.record(&undo::key(environment)).map(|record| record.parse::<UndoRecord>()).transpose()?;
        let UndoRecord { sources, irreversible, kept } = record.unwrap_or_default();
        let mut plan = Self { environment: environment.to_owned(), irreversible, kept, ..Self::default() };
        sources.iter().for_each(|change| plan.add_source(catalog, change, now));
        for member in catalog.retired.values().filter(|member| member.environment() == environment) {
            let name = split(&member.name).1;
            if catalog.definition(&name).is_some_and(|serving| serving.applied_at > member.applied_at) {
                plan.overwritten.push(Effect::on(&name, format!("any later change of {name}, including comments, indexes and options")));
            }
            let in_place = catalog.table(&name).filter(|table| table.id == member.table);
            // Only a table with an age limit can have lost rows. A promotion reports a definition that does not decode.
            let in_place = in_place.filter(|table| table.max_age().is_some());
            let Some((table, earlier)) = in_place.and_then(|table| Some((table, Artifact::from_document(&member.document).ok()?))) else {
                continue;
            };
            if rollup::is_generated(&earlier.file) {
                plan.irreversible.push(Effect::on(&name, format!("{} (change it back at once with `stele table change`)", earlier.file)));
            } else if !table.can_return_to(&earlier.spec, now) {
                plan.irreversible.push(deleted(&name));
            }
        }
        Ok(plan)
    }

    fn add_source(&mut self, catalog: &Catalog, change: &SourceChange, now: Micros) {
        let name = &change.after.name;
        let Some(table) = catalog.table_by_id(change.table) else {
            return self.irreversible.push(Effect::on(name, format!("the change of {name}, which has been dropped since")));
        };
        let reverted = table.spec.reverted(&change.before, &change.after);
        self.irreversible.extend(reverted.conflicts.iter().map(|key| Effect::on(name, format!("the present `{key}` of {name}"))));
        if !table.can_return_to(&reverted.spec, now) || !has_rollups(catalog, table, &reverted.spec, now) {
            self.irreversible.push(deleted(name));
        }
        if reverted.spec != table.spec {
            self.sources.push((table.id, reverted.spec));
        }
    }
}

/// Whether the roll-ups of a metrics table still have the hours that the `earlier` spec keeps.
fn has_rollups(catalog: &Catalog, table: &Table, earlier: &TableSpec, now: Micros) -> bool {
    let present = table.spec.rollups();
    earlier.rollups().iter().all(|(resolution, age)| match catalog.table(&resolution.table_name(&earlier.name)) {
        Some(rollup) => Some(age) <= present.get(resolution) || rollup.grace_at(now).is_some(),
        None => present.is_empty() || table.expired_before() == Micros::MIN,
    })
}

fn deleted(table: &str) -> Effect {
    let hours = GRACE_PERIOD.as_secs() / 3600;
    Effect::on(table, format!("the deletions by the shorter retention of {table}, as its grace period of {hours} hours has ended"))
}
