//! Column families: converts their messages, and turns a list of modifications into one schema change.

use super::wire::pb;
use super::wire::pb::modify_column_families_request::{Modification, modification::Mod};
use super::{gc_rules, value_types};
use common::schema::{Family, FamilySpec, FamilyType, GcRule, Table, check_family_name};
use common::{Error, Result};
use protocol::rpc::master::TableAlteration;
use std::collections::HashSet;

pub fn decode(family: &pb::ColumnFamily) -> Result<FamilySpec> {
    let gc = Some(gc_rules::decode(family.gc_rule.as_ref())?);
    Ok(FamilySpec { gc, hidden: false, value_type: value_types::decode(family.value_type.as_ref())? })
}

pub fn encode(family: &Family) -> pb::ColumnFamily {
    let gc_rule = (family.gc != GcRule::KeepAll).then(|| gc_rules::encode(&family.gc));
    pb::ColumnFamily { gc_rule, value_type: family.value_type.map(value_types::encode) }
}

/// Adds the modifications of `table` to `change`, in order.
pub fn modify(table: &Table, change: &mut TableAlteration, modifications: &[Modification]) -> Result<()> {
    let mut editor = Editor { change, stored: table.families.iter().map(|family| family.name.as_str()).collect() };
    modifications
        .iter()
        .try_for_each(|modification| editor.apply(modification).map_err(|e| e.context(format!("family '{}'", modification.id))))
}

struct Editor<'a> {
    change: &'a mut TableAlteration,
    /// The table's families that have not been dropped so far. The spec may omit the implicit ones.
    stored: HashSet<&'a str>,
}

impl Editor<'_> {
    fn apply(&mut self, modification: &Modification) -> Result<()> {
        let (name, families) = (&modification.id, &mut self.change.spec.families);
        check_family_name(name).map_err(Error::invalid)?;
        let exists = self.stored.contains(name.as_str()) || families.contains_key(name);
        match &modification.r#mod {
            None | Some(Mod::Drop(false)) => return Err(Error::invalid("the modification is empty: set create, update or drop")),
            Some(Mod::Create(_)) if exists => return Err(Error::already_exists("it already exists: update it, or choose another name")),
            Some(Mod::Create(family)) => {
                families.insert(name.clone(), decode(family)?);
            }
            Some(_) if !exists => return Err(Error::not_found("column family not found: check its name")),
            Some(Mod::Update(family)) => {
                let paths = modification.update_mask.as_ref().map(|mask| mask.paths.as_slice()).unwrap_or_default();
                update(families.entry(name.clone()).or_default(), family, paths)?;
            }
            Some(Mod::Drop(true)) => {
                families.remove(name);
                self.change.dropped_families.extend(self.stored.take(name.as_str()).map(str::to_owned));
            }
        }
        Ok(())
    }
}

/// An empty mask stands for `gc_rule`.
fn update(family: &mut FamilySpec, wanted: &pb::ColumnFamily, paths: &[String]) -> Result<()> {
    for path in paths.iter().map(String::as_str).chain(paths.is_empty().then_some("gc_rule")) {
        match path {
            "gc_rule" => family.gc = Some(gc_rules::decode(wanted.gc_rule.as_ref())?),
            "value_type" => {
                let value_type = value_types::decode(wanted.value_type.as_ref())?;
                if value_type.and_then(FamilyType::aggregate) != family.value_type.and_then(FamilyType::aggregate) {
                    // Clients match this sentence of Bigtable's.
                    return Err(Error::invalid("Immutable fields 'value_type.aggregate_type' cannot be updated: create another family"));
                }
                family.value_type = value_type;
            }
            other => return Err(Error::invalid(format!("update_mask has the path '{other}': use gc_rule or value_type"))),
        }
    }
    Ok(())
}
