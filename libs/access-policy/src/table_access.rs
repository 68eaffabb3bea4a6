//! The policy enforcement point: stored rows go in, and the rows and values that one principal may see come out.
//!
//! - `batches` enforces the policy on columnar scans.
//! - `rows` enforces it on row reads.

mod batches;
mod rows;

use crate::condition::Condition;
use crate::key::PolicyKey;
use crate::mask::Mask;
use crate::row_filter::RowFilter;
use arrow::datatypes::{Schema, SchemaRef};
use common::schema::Table;
use common::value::ValueType;
use common::{Error, Result};
use ring::hmac;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The restrictions of one principal on one table, after lineage.
#[derive(Debug)]
pub struct Restrictions {
    /// The granted columns. `None` grants all.
    pub columns: Option<BTreeSet<String>>,
    /// The mask of every tagged column.
    pub masks: BTreeMap<String, Mask>,
    /// The visible rows. `None` if the table mixes hidden rows with visible ones.
    pub rows: Option<Condition>,
}

/// One table as one principal may read it.
#[derive(Debug)]
pub struct TableAccess {
    stored: Arc<Table>,
    visible: Arc<Table>,
    schema: SchemaRef,
    granted: Option<BTreeSet<String>>,
    masks: BTreeMap<String, Mask>,
    filter: RowFilter,
    /// If false, `filter` passes no row.
    is_enforceable: bool,
    /// Whether any column is masked or not granted.
    hides_values: bool,
    key: PolicyKey,
    hash_key: hmac::Key,
}

impl TableAccess {
    /// Binds restrictions to a table. `user` is the principal's name.
    #[must_use]
    pub fn new(stored: Arc<Table>, restrictions: Restrictions, user: &str, key: &PolicyKey) -> Self {
        let Restrictions { columns: granted, masks: by_tag, rows } = restrictions;
        let (mut fields, mut masks) = (Vec::new(), BTreeMap::new());
        for field in stored.arrow_schema().fields().iter().filter(|field| granted.as_ref().is_none_or(|names| names.contains(field.name())))
        {
            let mask = by_tag.get(field.name()).map(|mask| mask.for_type(ValueType::of_field(field)));
            masks.extend(mask.map(|mask| (field.name().clone(), mask)));
            fields.push(field.as_ref().clone().with_nullable(field.is_nullable() || mask == Some(Mask::Null)));
        }
        let filter = rows.and_then(|rows| RowFilter::bind(&rows, &stored, user).ok());
        let mut access = Self {
            visible: stored.clone(),
            stored,
            schema: Arc::new(Schema::new(fields)),
            hides_values: granted.is_some() || masks.values().any(|mask| *mask != Mask::Clear),
            granted,
            masks,
            is_enforceable: filter.is_some(),
            filter: filter.unwrap_or(RowFilter::Any(Vec::new())),
            key: key.clone(),
            hash_key: key.hmac("mask"),
        };
        if access.is_restricted() {
            access.visible = Arc::new(access.redacted());
        }
        access
    }

    /// The table without the columns that are not granted, and without its split keys.
    fn redacted(&self) -> Table {
        let mut table = Table::clone(&self.stored);
        table.columns.retain(|column| self.is_granted(&column.name));
        table.key.iter_mut().for_each(|part| part.hidden |= !self.is_granted(&part.name));
        table.time_column.take_if(|name| !self.is_granted(name));
        let spec = &mut table.spec;
        let hides_salt = spec.raw_salt().is_some_and(|salt| !self.is_granted(&salt.column));
        spec.key.retain(|part| if part.hidden { !hides_salt } else { self.is_granted(&part.name) });
        spec.columns.retain(|column| self.is_granted(&column.name));
        spec.notes.retain(|name, _| self.is_granted(name));
        spec.from.retain(|name, _| self.is_granted(name));
        spec.constraints.retain(|name, _| self.is_granted(name));
        spec.column_order.retain(|name| self.is_granted(name));
        spec.renamed_columns.clear();
        spec.dropped_columns.clear();
        spec.time_column.clone_from(&table.time_column);
        spec.subject.take_if(|subject| !self.is_granted(&subject.column));
        spec.indexes.retain(|index| index.columns.iter().all(|name| self.is_granted(name)));
        spec.split_at.clear();
        table
    }

    /// The table as the principal may see it in listings and errors.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        &self.visible
    }

    /// The granted columns in SQL.
    #[must_use]
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The key that encrypts page tokens.
    #[must_use]
    pub fn key(&self) -> &PolicyKey {
        &self.key
    }

    /// Whether any row, column or value is hidden.
    #[must_use]
    pub fn is_restricted(&self) -> bool {
        self.hides_values || self.hides_rows()
    }

    /// Whether a row policy applies.
    #[must_use]
    pub fn hides_rows(&self) -> bool {
        !self.filter.conjuncts().is_empty()
    }

    /// Whether a column grant applies.
    #[must_use]
    pub fn hides_columns(&self) -> bool {
        self.granted.is_some()
    }

    /// Whether the principal may name this column.
    #[must_use]
    pub fn is_granted(&self, column: &str) -> bool {
        self.granted.as_ref().is_none_or(|names| names.contains(column))
    }

    /// Whether the principal sees the stored values of this column. Only then may tablets filter or group by it.
    #[must_use]
    pub fn is_clear(&self, column: &str) -> bool {
        self.mask(column) == Mask::Clear
    }

    fn mask(&self, column: &str) -> Mask {
        if self.is_granted(column) { self.masks.get(column).copied().unwrap_or(Mask::Clear) } else { Mask::Null }
    }

    /// The granted columns that have a privacy tag, masked or not.
    pub fn tagged_columns(&self) -> impl Iterator<Item = &String> {
        self.masks.keys()
    }

    /// Whether a part of the row key is masked or not granted.
    fn hides_key(&self) -> bool {
        let key = &self.stored.key;
        (key.is_empty() && !self.is_clear(Table::ROW_KEY)) || key.iter().any(|part| !part.hidden && !self.is_clear(&part.name))
    }

    /// Whether key order depends on hidden values. A derived table without a unique key breaks ties by a hash of the row.
    #[must_use]
    pub fn hides_order(&self) -> bool {
        self.hides_key()
            || (self.hides_values && !self.stored.spec.has_row_id() && self.stored.key_schema().unsalted().iter().any(|part| part.hidden))
    }

    /// Refuses a table on which the row policy cannot be enforced.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_enforceable(&self) -> Result<()> {
        if self.is_enforceable {
            return Ok(());
        }
        let name = &self.stored.name;
        Err(Error::denied(format!("a row policy cannot be applied to the columns of '{name}': ask an admin to give it its own row policy")))
    }
}
