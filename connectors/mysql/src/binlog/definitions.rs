//! Decides whether the caveats of an ALTER TABLE apply to a table, so that it must be copied again.
//!
//! The log has only the new definition of a column. The old one is known if the catalog was read before the statement. Otherwise the
//! catalog shows a later state, and a statement is harmless only if it declares that state's type. The runtime compares that type with
//! the stored one, so no change in between goes unnoticed.

use crate::catalog::{Column, Table};
use crate::sql::{Caveat, ColumnDefinition, ColumnType, charset_of};
use crate::values::Kind;
use std::collections::HashMap;

/// What harmless statements have changed in a table since the catalog was read.
#[derive(Default)]
pub(super) struct Definitions {
    columns: HashMap<String, ColumnDefinition>,
    has_new_charset: bool,
}

impl Definitions {
    /// Whether a statement keeps all captured values. `is_later` says that it came after `table` was read.
    pub fn keep_values(&mut self, table: &Table, caveats: &[Caveat], is_later: bool) -> bool {
        // A new default also applies to the columns of the same statement.
        self.has_new_charset |= caveats.contains(&Caveat::SetsCharset);
        let find = |name: &str| table.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name));
        caveats.iter().all(|caveat| match caveat {
            // Without a primary key, the index may have been the one that kept the key unique. Its name at that time is not known.
            Caveat::DropsIndex => table.key.iter().any(|part| part.is_primary),
            Caveat::DropsColumn(name) => table.excludes(name),
            Caveat::SetsCharset => true,
            Caveat::Redefines(new) if table.excludes(&new.name) && !table.columns.iter().any(|column| column.is_generated) => true,
            Caveat::Redefines(new) => find(&new.name).is_some_and(|old| self.redefine(table, old, new, is_later).is_some()),
        })
    }

    fn redefine(&mut self, table: &Table, column: &Column, new: &ColumnDefinition, is_later: bool) -> Option<()> {
        let printed = ColumnType::printed(&column.native_type)?;
        let default = (!self.has_new_charset).then(|| charset_of(&table.collation));
        let ty = if column.kind == Kind::JsonText && new.ty.is_json() { printed.clone() } else { new.ty.within(default.as_deref())? };
        if !is_later {
            // Another collation of the key would have moved rows between the chunks of a copy.
            let may_reorder = column.kind == Kind::Text && table.key.iter().any(|part| part.column == column.name);
            return (ty == printed && !new.fills_nulls && !new.is_auto_increment && !may_reorder).then_some(());
        }
        let (old, was_nullable, was_auto_increment) = match self.columns.get(&column.name) {
            Some(old) => (&old.ty, old.is_nullable, old.is_auto_increment),
            None => (&printed, column.is_nullable, column.is_auto_increment),
        };
        let changes_values = (new.fills_nulls && was_nullable) || (new.is_auto_increment && !was_auto_increment);
        (!changes_values && (*old == ty || old.widens_to(&ty))).then_some(())?;
        self.columns.insert(column.name.clone(), ColumnDefinition { name: new.name.clone(), ty, ..*new });
        Some(())
    }
}
