//! The policy enforcement point: stored rows go in, and the rows and values that one principal may see come out.
//!
//! - `roles` combines the restrictions of the principal's roles.
//! - `batches` enforces the policy on columnar scans.
//! - `rows` enforces it on row reads.

mod batches;
mod roles;
mod rows;

pub use roles::Restrictions;

use crate::key::PolicyKey;
use crate::mask::Mask;
use crate::row_filter::RowFilter;
use arrow::datatypes::{Schema, SchemaRef};
use common::schema::{CopiedColumn, Table};
use common::value::ValueType;
use common::{Error, Result};
use ring::hmac;
use roles::{Exceptions, Union};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// One table as one principal may read it.
#[derive(Debug)]
pub struct TableAccess {
    stored: Arc<Table>,
    visible: Arc<Table>,
    schema: SchemaRef,
    granted: Option<BTreeSet<String>>,
    /// Of the tagged columns, and of those that are granted only in some rows.
    masks: BTreeMap<String, Mask>,
    /// By column.
    exceptions: BTreeMap<String, Exceptions>,
    tagged: BTreeSet<String>,
    /// By family: the attributes that are left out, because they have the name of a masked column.
    hidden_attributes: BTreeMap<String, BTreeSet<Vec<u8>>>,
    filter: RowFilter,
    /// If false, `filter` passes no row.
    is_enforceable: bool,
    /// Whether any column is masked or not granted.
    hides_values: bool,
    key: PolicyKey,
    hash_key: hmac::Key,
}

impl TableAccess {
    /// Binds the restrictions of a principal's roles to a table. `user` is the principal's name.
    #[must_use]
    pub fn new(stored: &Arc<Table>, roles: &[Restrictions], user: &str, key: &PolicyKey) -> Self {
        let lists: Option<Vec<_>> = roles.iter().map(|role| role.columns.as_ref()).collect();
        let granted: Option<BTreeSet<String>> = lists.map(|lists| lists.into_iter().flatten().cloned().collect());
        let union = Union::new(stored, roles, user);
        let (mut fields, mut masks, mut exceptions, mut tagged) = (Vec::new(), BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        for field in stored.arrow_schema().fields().iter().filter(|field| granted.as_ref().is_none_or(|names| names.contains(field.name())))
        {
            let name = field.name();
            let (mask, others) = union.mask(|role| role.mask(name).for_type(ValueType::of_field(field)));
            tagged.extend(roles.iter().any(|role| role.masks.contains_key(name)).then(|| name.clone()));
            masks.extend((mask != Mask::Clear || tagged.contains(name)).then(|| (name.clone(), mask)));
            exceptions.extend((!others.is_empty()).then(|| (name.clone(), others)));
            fields.push(field.as_ref().clone().with_nullable(field.is_nullable() || mask == Mask::Null));
        }
        let hidden_attributes = hidden_attributes(&union, roles);
        let mut access = Self {
            visible: stored.clone(),
            stored: stored.clone(),
            schema: Arc::new(Schema::new(fields)),
            hides_values: granted.is_some() || masks.values().any(|mask| *mask != Mask::Clear) || !hidden_attributes.is_empty(),
            granted,
            masks,
            exceptions,
            tagged,
            hidden_attributes,
            is_enforceable: union.is_enforceable,
            filter: union.filter(),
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
        spec.sql_types.retain(|name, _| self.is_granted(name));
        spec.table_constraints.retain(|rule| rule.columns.iter().all(|name| self.is_granted(name)));
        spec.column_order.retain(|name| self.is_granted(name));
        spec.renamed_columns.clear();
        spec.dropped_columns.clear();
        spec.time_column.clone_from(&table.time_column);
        spec.subject.take_if(|subject| !self.is_granted(&subject.column));
        spec.indexes.retain(|index| index.columns.iter().all(|name| self.is_granted(name)));
        spec.split_at.clear();
        (table.lineage, table.former_inputs) = Default::default();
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
        self.mask(column) == Mask::Clear && !self.hidden_attributes.contains_key(column)
    }

    /// Whether the principal sees the stored values of this column in no row.
    #[must_use]
    pub fn is_always_masked(&self, column: &str) -> bool {
        self.mask(column) != Mask::Clear && self.exceptions(column).iter().all(|(mask, _)| *mask != Mask::Clear)
    }

    /// Whether the values of a row decide how much of it is visible.
    #[must_use]
    pub fn depends_on_values(&self) -> bool {
        !self.exceptions.is_empty() || (self.hides_rows() && !self.hides_all_rows())
    }

    fn exceptions(&self, column: &str) -> &[(Mask, RowFilter)] {
        self.exceptions.get(column).map_or(&[], Vec::as_slice)
    }

    fn mask(&self, column: &str) -> Mask {
        if self.is_granted(column) { self.masks.get(column).copied().unwrap_or(Mask::Clear) } else { Mask::Null }
    }

    /// The granted columns that have a privacy tag, masked or not.
    pub fn tagged_columns(&self) -> impl Iterator<Item = &String> {
        self.tagged.iter()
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

/// The tagged attributes that are not clear in all visible rows.
fn hidden_attributes(union: &Union<'_>, roles: &[Restrictions]) -> BTreeMap<String, BTreeSet<Vec<u8>>> {
    let mut hidden = BTreeMap::<String, BTreeSet<Vec<u8>>>::new();
    for path in roles.iter().flat_map(|role| role.masks.keys()) {
        let Some((family, name)) = path.split_once(CopiedColumn::MEMBER) else { continue };
        if union.mask(|role| role.mask(family).and(role.masks.get(path).copied().unwrap_or(Mask::Null))).0 != Mask::Clear {
            hidden.entry(family.to_owned()).or_default().insert(name.into());
        }
    }
    hidden
}
