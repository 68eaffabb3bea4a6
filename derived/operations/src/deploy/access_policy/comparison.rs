//! Access comparison: the catalog and the policy before and after a change go in. The protection to keep, and the remaining
//! widenings, come out.
//!
//! A table that the files no longer describe keeps all that it would lose. Any other loss is reported, for the author to confirm.

use access_policy::{Condition, Kept, Object, Privileges, Right, Safeguards, StoredPolicy, implies, lost_tags, tag_losses};
use common::Result;
use common::ids::TableId;
use common::schema::temporary::is_temporary;
use common::schema::{Table, TableKind};
use derived::Artifact;
use protocol::catalog::{Catalog, Definition};
use protocol::environment::{NEXT, PRODUCTION, UNDO, is_user_defined, split};
use query::authorization::{Survey, holds_earlier_rows};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Surveyed = BTreeMap<TableId, Safeguards>;

/// A catalog with its policy.
pub(super) struct State<'a> {
    pub catalog: &'a Catalog,
    pub stored: Arc<StoredPolicy>,
}

/// The result of a comparison.
pub(super) struct Compared {
    pub kept: Kept,
    /// Each widening, after the name of its table.
    pub effects: Vec<(String, String)>,
}

pub(super) struct Comparison<'a> {
    pub before: State<'a>,
    pub after: State<'a>,
    /// Production tables that a `renamed_from` names, and that could not be renamed.
    pub superseded: &'a BTreeSet<String>,
}

impl Comparison<'_> {
    pub fn run(mut self) -> Result<Compared> {
        let (old, new) = (&self.before.stored, &self.after.stored);
        let reach = if old.policy == new.policy && old.kept == new.kept {
            super::reach::tables(self.before.catalog, self.after.catalog, self.superseded.iter().chain(old.kept.earlier.keys()))
        } else {
            self.before.catalog.tables.iter().chain(self.after.catalog.tables.iter()).map(|table| table.id).collect()
        };
        let was = Survey::among(self.before.catalog, &reach, query::session_without_tables).under(&self.before.stored);
        let survey = Survey::among(self.after.catalog, &reach, query::session_without_tables);
        if self.before.catalog.definitions != self.after.catalog.definitions {
            let kept = Kept { earlier: self.earlier_rows(&was, &reach), ..self.after.stored.kept.clone() };
            self.after.stored = Arc::new(StoredPolicy { kept, ..StoredPolicy::clone(&self.after.stored) });
        }
        let mut is = survey.under(&self.after.stored);
        let kept = self.keep(&was, &is);
        if kept != self.after.stored.kept {
            self.after.stored = Arc::new(StoredPolicy { kept: kept.clone(), ..StoredPolicy::clone(&self.after.stored) });
            is = survey.under(&self.after.stored);
        }
        // A new table is compared with the rows that it would inherit without a change of the policy.
        let same_rules = self.before.stored.policy.row_policies == self.after.stored.policy.row_policies;
        let inherited = (!same_rules).then(|| survey.under(&self.before.stored));
        let mut effects = Vec::new();
        let mut tables = Vec::from_iter(reach.iter().filter_map(|id| self.after.catalog.table_by_id(*id)));
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        for table in tables.into_iter().filter(|table| !table.spec.is_view() && !is_temporary(&table.name)) {
            let Some(new) = is.get(&table.id) else { continue };
            let mut found = Vec::new();
            if let Some((earlier, old)) = self.predecessor(table).and_then(|earlier| Some((earlier, was.get(&earlier.id)?))) {
                let (mut tags, schema) = (old.tags.clone(), table.arrow_schema());
                // A new column may have the name of a dropped or renamed one.
                let is_former = |column: &String| {
                    earlier.spec.type_of(column).is_none() && earlier.former_columns.iter().any(|former| former.name == *column)
                };
                tags.retain(|column, _| schema.index_of(column).is_ok() && !is_former(column));
                found.extend(tag_losses(&table.name, &tags, &new.tags));
                // A copy that takes a name gets the policy that an admin has given that name.
                if earlier.name == table.name
                    || table.lineage.is_empty()
                    || has_own_policy(&self.before, earlier)
                    || !has_own_policy(&self.before, table)
                {
                    found.extend(self.row_gains(table, old, new, self.inherits_anew(earlier, table)));
                }
                found.extend(self.gains_by_name(earlier, table));
            } else if let Some(old) = inherited.as_ref().and_then(|inherited| inherited.get(&table.id)) {
                found.extend(self.row_gains(table, old, new, false));
            }
            found.extend(self.exemptions(table, &was)?);
            effects.extend(found.into_iter().map(|effect| (table.name.clone(), effect)));
        }
        Ok(Compared { kept, effects })
    }

    /// What the rows of earlier definitions keep. Lineage finds such a definition only as long as its change can be rolled back.
    fn earlier_rows(&self, was: &Surveyed, reach: &BTreeSet<TableId>) -> BTreeMap<String, Safeguards> {
        let (before, after) = (self.before.catalog, self.after.catalog);
        let decode = |catalog: &Catalog, name: &str| Artifact::from_document(&catalog.definition(name)?.document).ok();
        // The new definitions alone, under the old policy: only what the change of SQL loses is kept.
        let alone = Catalog { retired: Default::default(), ..after.clone() };
        let alone = LazyCell::new(|| Survey::among(&alone, reach, query::session_without_tables).under(&self.before.stored));
        let mut all = BTreeMap::new();
        let definitions = reach.iter().filter_map(|id| after.definition(&after.table_by_id(*id)?.name));
        for definition in definitions.filter(|definition| definition.environment().is_empty()) {
            let Some(table) = after.table_by_id(definition.table).filter(|table| !table.spec.is_view()) else { continue };
            let Some(served) = before.table(&table.name).or_else(|| before.table_by_id(table.id)) else { continue };
            let kept = self.before.stored.kept.earlier.get(&served.name);
            let is_changed = before.definition(&served.name).is_some_and(|old| old.fingerprint != definition.fingerprint);
            if !is_changed && kept.is_none() {
                continue;
            }
            let Some((old, new)) = decode(before, &served.name).zip(decode(after, &table.name)) else { continue };
            // An environment's table of the same form begins as a clone.
            let takes_over_rows = new.earlier.is_some() || (new.keeps_earlier_rows() && table.spec.fits(&served.spec));
            if served.id != table.id && !takes_over_rows {
                continue;
            }
            let mut kept = kept.filter(|_| holds_earlier_rows(before, served, &old)).cloned().unwrap_or_default();
            if let Some((was, is)) = was.get(&served.id).filter(|_| is_changed).and_then(|was| Some((was, alone.get(&table.id)?))) {
                if was.loses_rows(is) {
                    kept.rows.clone_from(&was.rows);
                }
                let sources = |artifact: &Artifact, name: &str| artifact.columns.iter().find(|c| c.name == name).map(|c| c.from.clone());
                let has_other_sources = |column: &str| sources(&new, column).is_some_and(|from| Some(from) != sources(&old, column));
                for (column, tags) in lost_tags(&was.tags, &is.tags).into_iter().filter(|(column, _)| has_other_sources(column)) {
                    kept.tags.entry(column).or_default().extend(tags);
                }
            }
            all.extend((kept != Safeguards::default()).then(|| (table.name.clone(), kept)));
        }
        all
    }

    fn keep(&self, was: &Surveyed, is: &Surveyed) -> Kept {
        let mut kept = self.after.stored.kept.clone();
        for table in is.keys().filter_map(|id| self.after.catalog.table_by_id(*id)).filter(|table| !table.spec.is_view()) {
            let (Some(old), Some(new)) = (was.get(&table.id), is.get(&table.id)) else { continue };
            let is_outdated = self.is_outdated(table);
            if old.loses_rows(new) && (is_outdated || self.is_detached_copy(table, new)) {
                kept.tables.entry(table.id).or_default().rows.clone_from(&old.rows);
            }
            for (column, tags) in lost_tags(&old.tags, &new.tags).into_iter().filter(|_| is_outdated) {
                kept.tables.entry(table.id).or_default().tags.entry(column).or_default().extend(tags);
            }
        }
        kept
    }

    /// Whether the table is retired, or is an environment's copy of a table that is retired, renamed or replaced.
    fn is_outdated(&self, table: &Table) -> bool {
        let (environment, plain) = split(&table.name);
        let [was, is] = [&self.before, &self.after].map(|state| state.catalog.table(&plain).map(|table| table.id));
        let has_lost_its_original = is_user_defined(environment) && (is.is_none() || is != was);
        let is_changed = self.document(&self.before, &table.name) != self.document(&self.after, &table.name);
        environment.starts_with(UNDO) || (!is_changed && (has_lost_its_original || self.superseded.contains(&plain)))
    }

    /// Whether a clone or restored table has no policy of its own, and its origin or the policy of that is gone.
    fn is_detached_copy(&self, table: &Table, new: &Safeguards) -> bool {
        // An undropped table, or one that was restored in place, is the table that the policy names.
        if table.origins.contains(&table.name) && has_own_policy(&self.before, table) {
            return false;
        }
        let is_gone = |origin: &String| self.before.catalog.table(origin).is_none_or(|found| found.id == table.id);
        !table.origins.is_empty() && !has_own_policy(&self.after, table) && (new.rows.is_none() || table.origins.iter().any(is_gone))
    }

    fn document<'s>(&self, state: &State<'s>, name: &str) -> Option<&'s str> {
        state.catalog.definition(name).map(|definition| definition.document.as_str())
    }

    /// The table that readers got before: the one that served under this name, this one under another name, or production's.
    fn predecessor(&self, table: &Table) -> Option<&Arc<Table>> {
        let (catalog, (environment, plain)) = (self.before.catalog, split(&table.name));
        let same = catalog.table_by_id(table.id);
        if environment.starts_with(UNDO) {
            return same;
        }
        // The confirmation of a rebuild that is under way was given by its own apply.
        let confirmed = same.filter(|same| split(&same.name).0 == NEXT);
        let superseded = || {
            let old = Artifact::from_document(self.document(&self.after, &table.name)?).ok()?.renamed_from?;
            catalog.table(&old).filter(|_| self.superseded.contains(&old))
        };
        confirmed.or_else(|| catalog.table(&table.name)).or(same).or_else(|| catalog.table(&plain)).or_else(superseded)
    }

    /// Whether two different definitions both inherit their rules. Their columns may differ, and their inputs report any gain.
    fn inherits_anew(&self, earlier: &Table, table: &Table) -> bool {
        let is_kept = self.before.stored.kept.tables.contains_key(&earlier.id);
        self.document(&self.before, &earlier.name) != self.document(&self.after, &table.name)
            && !(is_kept || has_own_policy(&self.before, earlier) || has_own_policy(&self.after, table))
    }

    fn row_gains(&self, table: &Table, old: &Safeguards, new: &Safeguards, inherits_anew: bool) -> Vec<String> {
        if !old.loses_rows(new) {
            return Vec::new();
        }
        let (name, mut gains) = (&table.name, Vec::new());
        for role in self.after.stored.policy.roles.keys() {
            let (was, is) = (old.rows_of(role), new.rows_of(role));
            // A rule counts without a grant, because it also applies to the descendants of the table.
            let has_rule = new.rows.is_some() || was != Condition::FALSE;
            let is_concerned = has_rule || readable_columns(&self.after, role, name).is_some();
            if is_concerned && !implies(&is, &was) && (is == Condition::TRUE || !inherits_anew) {
                let which = if is == Condition::TRUE { "all rows" } else { "rows" };
                gains.push(format!("role {role} gains {which} of {name}"));
            }
        }
        if gains.is_empty() && new.rows.is_none() {
            gains.push(format!("{name} no longer has a row policy"));
        }
        gains
    }

    /// Grants match names, so a rename can move rows under other grants.
    fn gains_by_name(&self, earlier: &Table, table: &Table) -> Vec<String> {
        let (old, new) = (&earlier.name, &table.name);
        if split(old).1 == split(new).1 {
            return Vec::new();
        }
        let gains = |role: &&String| match (readable_columns(&self.before, role, old), readable_columns(&self.after, role, new)) {
            (_, None) | (Some(None), _) => false,
            (Some(Some(was)), Some(Some(is))) => !is.is_subset(&was),
            (None, Some(_)) | (Some(Some(_)), Some(None)) => true,
        };
        self.after
            .stored
            .policy
            .roles
            .keys()
            .filter(gains)
            .map(|role| format!("role {role} gains read on {new}, which was {old}"))
            .collect()
    }

    /// The new `untag` entries and opt-out exemptions of a definition, as far as they concern existing tables.
    fn exemptions(&self, table: &Table, was: &Surveyed) -> Result<Vec<String>> {
        let (name, catalog) = (&table.name, self.before.catalog);
        let Some(definition) = self.after.catalog.definition(name).filter(|_| table.kind == TableKind::Derived) else {
            return Ok(Vec::new());
        };
        let earlier = self.predecessor(table).and_then(|earlier| catalog.definition(&earlier.name));
        if earlier.is_some_and(|earlier| earlier.document == definition.document) {
            return Ok(Vec::new());
        }
        let decode = |definition: &Definition| Artifact::from_document(&definition.document);
        let (old, new) = (earlier.map(decode).and_then(Result::ok), decode(definition)?);
        let (known, mut found) = (old.as_ref().map(untagged).unwrap_or_default(), Vec::new());
        for (column, input, source) in untagged(&new).difference(&known) {
            let tags = catalog.resolve(definition.environment(), input).and_then(|input| was.get(&input.id)?.tags.get(*source));
            found.extend(tags.map(|tags| {
                let tags = tags.iter().cloned().collect::<Vec<_>>().join(", ");
                format!("{column} is not masked in {name}, although it is computed from {input}.{source}, which has the tag {tags}")
            }));
        }
        for input in &new.inputs {
            let Some(list) = catalog.table(&input.name).and_then(|input| input.spec.subject.as_ref()?.opt_out.as_ref()) else { continue };
            let is_exempt = |artifact: &Artifact| artifact.input(&input.name).is_some() && artifact.input(list).is_none();
            if is_exempt(&new) && !old.as_ref().is_some_and(is_exempt) {
                found.push(format!("{name} reads the subjects of {} who have opted out in {list}", input.name));
            }
        }
        Ok(found)
    }
}

/// Each untagged column, with each table and column that it is computed from.
fn untagged(artifact: &Artifact) -> BTreeSet<(&String, &String, &String)> {
    let columns = artifact.columns.iter().filter(|column| artifact.untagged.iter().any(|(name, _)| *name == column.name));
    columns.flat_map(|column| column.from.iter().map(|source| (&column.name, &source.table, &source.column))).collect()
}

fn has_own_policy(state: &State<'_>, table: &Table) -> bool {
    state.stored.policy.row_policies.contains_key(&split(&table.name).1)
}

/// `None` if the role has no read grant on the table, and `Some(None)` if it reads all columns.
fn readable_columns(state: &State<'_>, role: &str, name: &str) -> Option<Option<BTreeSet<String>>> {
    let ((environment, table), privileges) = (split(name), Privileges::of_role(Some(role), state.stored.clone()));
    let object = Object { environment: if is_user_defined(environment) { environment } else { PRODUCTION }, table: &table };
    privileges.has_on(Right::Read, object).then(|| privileges.columns(object))
}
