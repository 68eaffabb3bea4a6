//! Kept protection: row policies and tags that stay with rows after the access files have dropped the table's name.
//!
//! The access files name tables, and rows outlive names: in retired and replaced tables, in clones and in backups.

use crate::condition::Condition;
use common::ids::TableId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The key of the replicated record that holds [`Kept`].
pub const KEPT_RECORD: &str = "access/kept";

/// Privacy tags by column.
pub type Tags = BTreeMap<String, BTreeSet<String>>;
/// The visible rows by role. A role without an entry sees none.
pub type Rules = BTreeMap<String, Condition>;

/// The tags and the row policy of one table, for all roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Safeguards {
    /// The tags.
    pub tags: Tags,
    /// `None` if every role sees all rows.
    pub rows: Option<Rules>,
}

impl Safeguards {
    /// The rows that a role sees.
    #[must_use]
    pub fn rows_of(&self, role: &str) -> Condition {
        self.rows.as_ref().map_or(Condition::TRUE, |rules| rules.get(role).cloned().unwrap_or(Condition::FALSE))
    }
}

/// The protection that applies in addition to the access files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Kept {
    /// By table. An id survives renames, retirement and rollback.
    pub tables: BTreeMap<TableId, Safeguards>,
    /// The row policies of dropped raw tables, oldest first. Each applies to the clones and restored backups of that name.
    ///
    /// There is at most one for each name that an admin has ever given a row policy.
    pub origins: Vec<(String, Rules)>,
    /// What earlier definitions of a derived table inherited, by name. It applies while the table may hold their rows.
    pub earlier: BTreeMap<String, Safeguards>,
}

impl Kept {
    /// All kept row policies.
    pub fn rules(&self) -> impl Iterator<Item = &Rules> {
        let of_tables = self.tables.values().chain(self.earlier.values()).flat_map(|kept| &kept.rows);
        of_tables.chain(self.origins.iter().map(|(_, rules)| rules))
    }
}
