//! Reverting a change of a raw table's spec: a three-way merge of the specs before and after the change with the present one.
//!
//! Columns, families, privacy tags and a subject are never removed, because rows that were written since may depend on them.

use super::TableSpec;
use std::collections::{BTreeMap, BTreeSet};

/// A spec without one of its earlier changes.
#[derive(Clone, Debug)]
pub struct Reverted {
    /// The new spec.
    pub spec: TableSpec,
    /// The additions of the change, which `spec` still has.
    pub kept: Vec<&'static str>,
    /// The keys that the change altered, and that `spec` does not restore.
    pub conflicts: BTreeSet<&'static str>,
}

impl TableSpec {
    /// This spec without the change from `before` to `after`. Later changes stay.
    #[must_use]
    pub fn reverted(&self, before: &Self, after: &Self) -> Reverted {
        let (target, kept) = before.with_additions(after);
        let (mut spec, mut conflicts) = (self.clone(), BTreeSet::new());
        macro_rules! restore {
            ($($key:ident),*; $($map:ident),*; $($fixed:ident),*) => {
                // Lists all fields, so that a new one cannot be forgotten.
                let Self { $($key,)* $($map,)* $($fixed: _,)* } = &target;
                $(conflicts.extend((!restore(&mut spec.$key, $key, &after.$key)).then_some(stringify!($key)));)*
                $(conflicts.extend((!restore_entries(&mut spec.$map, $map, &after.$map)).then_some(stringify!($map)));)*
            };
        }
        restore!(description, lateness, append_only, compaction, subject, change_stream, metrics, history, indexes, undeclared,
            origin, column_order, strict_insert, strict_types, read_only, read_replicas;
            notes, families, from;
            name, key, columns, time_column, split_at, bigtable, constraints, table_constraints, sql_types, renamed_columns, dropped_columns, retention);
        if before.subject.is_some() && before.subject != target.subject {
            conflicts.insert("subject");
        }
        Reverted { spec, kept, conflicts }
    }

    /// This spec with all that `after` has added to it, and the kinds of those additions.
    fn with_additions(&self, after: &Self) -> (Self, Vec<&'static str>) {
        let mut spec = Self { columns: after.columns.clone(), subject: after.subject.clone().or(self.subject.clone()), ..self.clone() };
        let families = self.family_names();
        spec.families.extend(after.families.clone().into_iter().filter(|(name, _)| !families.contains(name)));
        spec.from.extend(after.from.clone().into_iter().filter(|(name, _)| self.type_of(name).is_none()));
        let mut has_tags = false;
        for (name, note) in &after.notes {
            let old = self.notes.get(name).map_or(&[][..], |note| &note.tags);
            let added: Vec<_> = note.tags.iter().filter(|tag| !old.contains(tag)).cloned().collect();
            has_tags |= !added.is_empty();
            if self.type_of(name).is_none() && after.type_of(name).is_some() {
                spec.notes.insert(name.clone(), note.clone());
            } else if !added.is_empty() {
                spec.notes.entry(name.clone()).or_default().tags.extend(added);
            }
        }
        let kinds = [
            (self.columns != after.columns || self.sql_types != after.sql_types, "columns"),
            (self.constraints != after.constraints || self.table_constraints != after.table_constraints, "constraints"),
            (families.len() < after.family_names().len(), "families"),
            (has_tags, "privacy tags"),
            (self.subject.is_none() && after.subject.is_some(), "subject"),
        ];
        (spec, kinds.into_iter().filter_map(|(is_added, kind)| is_added.then_some(kind)).collect())
    }
}

/// Sets `now` to `target` if the change altered it. False if a later change has altered it again.
fn restore<T: Clone + PartialEq>(now: &mut T, target: &T, after: &T) -> bool {
    if now == after {
        now.clone_from(target);
    }
    now == target || target == after
}

fn restore_entries<T: Clone + PartialEq>(now: &mut BTreeMap<String, T>, target: &BTreeMap<String, T>, after: &BTreeMap<String, T>) -> bool {
    let mut is_whole = true;
    for name in target.keys().chain(after.keys()) {
        let mut entry = now.remove(name);
        is_whole &= restore(&mut entry, &target.get(name).cloned(), &after.get(name).cloned());
        now.extend(entry.map(|entry| (name.clone(), entry)));
    }
    is_whole
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn spec(mut keys: Value) -> TableSpec {
        keys["name"] = json!("a.b");
        serde_json::from_value(keys).unwrap()
    }

    #[test]
    fn settings_return_and_additions_stay() {
        let before = spec(json!({"columns": {"a": "string"}, "lateness": "1h", "notes": {"a": {"tags": ["old"]}}}));
        let (columns, short) = (json!({"a": "string", "b": "int64"}), json!({"data": {"gc": {"max_age_seconds": 5}}}));
        let after = spec(json!({"columns": columns, "families": short, "notes": {"a": {"tags": ["new"]}}}));
        let reverted = after.reverted(&before, &after);
        assert_eq!(reverted.spec, spec(json!({"columns": columns, "lateness": "1h", "notes": {"a": {"tags": ["old", "new"]}}})));
        assert_eq!((reverted.kept, reverted.conflicts.len()), (vec!["columns", "privacy tags"], 0));
    }

    #[test]
    fn later_changes_stay_and_conflicts_are_named() {
        let (before, after) = (spec(json!({"lateness": "1h"})), spec(json!({"lateness": "2h", "append_only": true})));
        let reverted = spec(json!({"lateness": "3h", "append_only": true, "description": "x"})).reverted(&before, &after);
        assert_eq!(reverted.spec, spec(json!({"lateness": "3h", "description": "x"})));
        assert_eq!(Vec::from_iter(reverted.conflicts), ["lateness"]);
    }
}
