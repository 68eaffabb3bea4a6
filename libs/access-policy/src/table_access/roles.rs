//! Role combination: the restrictions of each role go in, and the rows and the masks of their union come out.
//!
//! A cell gets the most permissive mask among the roles that see both its row and its column.

use crate::condition::Condition;
use crate::mask::Mask;
use crate::row_filter::RowFilter;
use crate::widening::implies;
use common::schema::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The restrictions of one role on one table, after lineage.
#[derive(Debug)]
pub struct Restrictions {
    /// The granted columns. `None` grants all.
    pub columns: Option<BTreeSet<String>>,
    /// The mask of every tagged column, and of every tagged attribute as `family->name`.
    pub masks: BTreeMap<String, Mask>,
    /// The visible rows. `None` if the table mixes hidden rows with visible ones.
    pub rows: Option<Condition>,
}

impl Restrictions {
    pub(super) fn mask(&self, column: &str) -> Mask {
        let is_granted = self.columns.as_ref().is_none_or(|names| names.contains(column));
        if is_granted { self.masks.get(column).copied().unwrap_or(Mask::Clear) } else { Mask::Null }
    }
}

/// More permissive masks of a column, each with its rows, in ascending order.
pub(super) type Exceptions = Vec<(Mask, RowFilter)>;

/// The roles of one principal on one table.
pub(super) struct Union<'a> {
    table: &'a Table,
    user: &'a str,
    /// The roles that see any row, with those rows. If there are none, all roles.
    roles: Vec<(&'a Restrictions, Condition)>,
    rows: Condition,
    /// False if no role sees a row, and the row policy of one cannot be applied.
    pub is_enforceable: bool,
}

impl<'a> Union<'a> {
    pub fn new(table: &'a Table, all: &'a [Restrictions], user: &'a str) -> Self {
        let enforceable = |role: &Restrictions| role.rows.clone().filter(|rows| RowFilter::bind(rows, table, user).is_ok());
        let mut roles: Vec<_> = all.iter().map(|role| (role, enforceable(role).unwrap_or(Condition::FALSE))).collect();
        let rows = Condition::any(roles.iter().map(|(_, rows)| rows.clone()));
        roles.retain(|(_, own)| *own != Condition::FALSE || rows == Condition::FALSE);
        let is_enforceable = rows != Condition::FALSE || all.iter().all(|role| enforceable(role).is_some());
        Self { table, user, roles, rows, is_enforceable }
    }

    /// The rows that any role sees.
    pub fn filter(&self) -> RowFilter {
        self.bind(&self.rows)
    }

    fn bind(&self, rows: &Condition) -> RowFilter {
        RowFilter::bind(rows, self.table, self.user).unwrap_or(RowFilter::Any(Vec::new()))
    }

    /// The mask that every visible row has at least, and its exceptions.
    pub fn mask(&self, of_role: impl Fn(&Restrictions) -> Mask) -> (Mask, Exceptions) {
        let (mut masks, mut exceptions) = (BTreeSet::from_iter(self.roles.iter().map(|(role, _)| of_role(role))), Vec::new());
        while let Some(mask) = masks.pop_last() {
            let rows = || Condition::any(self.roles.iter().filter(|(role, _)| of_role(role) >= mask).map(|(_, rows)| rows.clone()));
            if masks.is_empty() || implies(&self.rows, &rows()) {
                return (mask, exceptions);
            }
            exceptions.insert(0, (mask, self.bind(&rows())));
        }
        (Mask::Null, exceptions)
    }
}
