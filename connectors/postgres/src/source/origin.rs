//! The origin of a captured table: the catalog objects that its rows were copied from, and how they have changed since.
//!
//! PostgreSQL logs no rows for DDL. Comparing an origin with the present table is a pure function. It finds a change of rows, or none,
//! or doubts that only a look at the rows can settle.

use super::table::{Column, Node, Table, UserType};
use ring::digest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tokio_postgres::types::Type;

/// Types between which a change without a rewrite keeps the values. Others, such as `int4` and `oid`, print the same bytes differently.
const EQUIVALENT_TYPES: [[Type; 2]; 2] = [[Type::TEXT, Type::VARCHAR], [Type::TIMESTAMP, Type::TIMESTAMPTZ]];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub table: u32,
    /// See [`Table::member`]. A table that has left the publication and joined it again has another.
    member: Option<i64>,
    /// See [`Table::placement`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    placement: Option<u64>,
    /// Transactions before this one had ended while the table had these files.
    pub horizon: u64,
    last_column: i16,
    columns: BTreeMap<String, KnownColumn>,
    /// For each type, the number of its last part, and a hash of the parts.
    types: BTreeMap<u32, (u32, String)>,
    /// The partitions at all levels, and the table itself.
    nodes: BTreeMap<u32, KnownNode>,
}

/// The number, the version and the base type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct KnownColumn(i16, u32, u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct KnownNode {
    file: u32,
    link: u32,
    /// Set if no row of it was copied or streamed. A streamed row from before this LSN has gone to a file that no longer exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    empty: Option<u64>,
}

/// What must hold if no row has changed.
#[derive(Debug, Default)]
pub(super) struct Doubts<'a> {
    /// Each has a new file, which must still have a row from before the horizon. `VACUUM FULL` and `CLUSTER` keep the IDs of the
    /// transactions that wrote the rows, whereas `ALTER TABLE` and `TRUNCATE` leave none.
    pub moved: Vec<&'a Node>,
    /// That row must be null in these columns.
    pub new_columns: Vec<&'a str>,
    /// These may have got rows that were never logged, so they must be empty.
    pub unlogged: Vec<&'a Node>,
}

impl Origin {
    /// `empty` lists the partitions that are known to have no rows.
    pub fn of(table: &Table, horizon: u64, empty: &[u32]) -> Self {
        let node = |node: &Node| {
            (node.oid, KnownNode { file: node.file, link: node.link, empty: (!node.is_leaf || empty.contains(&node.oid)).then_some(0) })
        };
        let column = |column: &Column| (column.name.clone(), KnownColumn(column.number, column.version, column.base.oid));
        let user_type = |ty: &UserType| (ty.oid, (ty.parts.last().map_or(0, |(number, _)| *number), hash(ty, u32::MAX)));
        Self {
            table: table.oid,
            member: table.member,
            placement: table.placement,
            horizon,
            last_column: table.last_column,
            columns: table.captured().map(column).collect(),
            types: table.types.iter().map(user_type).collect(),
            nodes: table.nodes.iter().map(node).collect(),
        }
    }

    pub fn to_text(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// The names of the captured columns, in the table's order.
    pub fn column_names(&self) -> Vec<&str> {
        let mut columns: Vec<_> = self.columns.iter().map(|(name, column)| (column.0, name.as_str())).collect();
        columns.sort_unstable();
        columns.into_iter().map(|(_, name)| name).collect()
    }

    /// Fails with the reason for a new copy. `is_truncated` says whether the stream has truncated the table since the last comparison.
    pub fn compare<'a>(&self, table: &'a Table, excluded: &[String], is_truncated: bool) -> Result<Doubts<'a>, String> {
        if table.oid != self.table {
            return Err("another table has taken its name".into());
        }
        let has_moved = !table.is_listed && self.placement.is_some() && table.placement != self.placement;
        if table.member != self.member || has_moved {
            return Err("it has left the publication".into());
        }
        if self.has_exchanged_columns(table) {
            return Err("columns were both added and dropped, so a logged name may be that of another column".into());
        }
        // A new label is in no old row, whereas a new attribute is in all. But the label may have been streamed under another name,
        // and the stream checks only those that are not nested.
        let may_grow = |ty: &UserType| ty.is_enum && !ty.is_nested && table.columns.iter().any(|column| column.base.oid == ty.oid);
        let is_changed = |ty: &UserType, (last, known): &(u32, String)| hash(ty, if may_grow(ty) { *last } else { u32::MAX }) != *known;
        if table.types.iter().any(|ty| self.types.get(&ty.oid).is_some_and(|known| is_changed(ty, known))) {
            return Err("an enum or a composite type of its columns has changed".into());
        }
        let (mut doubts, mut is_altered) = (Doubts::default(), false);
        for column in table.captured().filter(|column| !excluded.contains(&column.name)) {
            match self.columns.get(&column.name) {
                None if column.number > self.last_column => doubts.new_columns.push(&column.name),
                Some(&KnownColumn(number, version, base)) if number == column.number && is_equivalent(base, column.base.oid) => {
                    is_altered |= version != column.version;
                }
                _ => return Err(format!("column '{}' has other values or another type", column.name)),
            }
        }
        if table.is_partitioned {
            self.compare_partitions(table, &mut doubts)?;
        } else if is_altered || !doubts.new_columns.is_empty() || !(table.is_listed || is_truncated) {
            doubts.moved.extend(table.leaves().filter(|leaf| self.known(leaf).is_none_or(|known| known.file != leaf.file)));
        }
        Ok(doubts)
    }

    /// Whether a column was added and one was dropped. The order of the logged names then proves nothing.
    fn has_exchanged_columns(&self, table: &Table) -> bool {
        let mut numbers = self.columns.values().map(|known| known.0).chain(self.last_column + 1..=table.last_column);
        table.last_column > self.last_column && numbers.any(|number| table.columns.iter().all(|column| column.number != number))
    }

    fn compare_partitions<'a>(&self, table: &'a Table, doubts: &mut Doubts<'a>) -> Result<(), String> {
        let links: BTreeMap<_, _> = table.nodes.iter().map(|node| (node.oid, node.link)).collect();
        // A partition with partitions of its own has no file. If it was attached again, those may have any rows.
        let is_lost = |known: &KnownNode, link: Option<&u32>| match link {
            None => known.empty.is_none(),
            Some(link) => *link != known.link && (known.empty.is_none() || known.file == 0),
        };
        if self.nodes.iter().any(|(oid, known)| is_lost(known, links.get(oid))) {
            return Err("a partition was dropped or detached".into());
        }
        let has_attached_parent = table.nodes.iter().any(|node| !node.is_leaf && self.known(node).is_none() && !node.is_born);
        for leaf in table.leaves() {
            match self.known(leaf) {
                Some(known) if known.file == leaf.file => {}
                Some(known) if known.empty.is_none() => doubts.moved.push(leaf),
                None if leaf.is_born && leaf.file == leaf.oid && !has_attached_parent => {}
                _ => doubts.unlogged.push(leaf),
            }
        }
        Ok(())
    }

    /// The node as it was, unless it has been detached since.
    fn known(&self, node: &Node) -> Option<&KnownNode> {
        self.nodes.get(&node.oid).filter(|known| known.link == node.link)
    }

    /// The origin after a comparison whose doubts were settled at this LSN.
    pub fn advance(&self, table: &Table, horizon: u64, doubts: &Doubts<'_>, lsn: u64) -> Self {
        let mut next = Self::of(table, horizon, &[]);
        for leaf in table.leaves().filter(|_| table.is_partitioned) {
            let is_emptied = doubts.unlogged.iter().any(|unlogged| unlogged.oid == leaf.oid);
            let empty = if is_emptied { Some(lsn) } else { self.known(leaf).map_or(Some(0), |known| known.empty) };
            next.nodes.insert(leaf.oid, KnownNode { file: leaf.file, link: leaf.link, empty });
        }
        next
    }

    /// The LSNs at which partitions were found empty.
    pub fn empty_since(&self) -> impl Iterator<Item = u64> {
        self.nodes.values().filter_map(|known| known.empty)
    }

    /// Whether the partition is known to have rows already.
    pub fn has_rows(&self, partition: u32) -> bool {
        self.nodes.get(&partition).is_some_and(|known| known.empty.is_none())
    }

    /// Records a streamed row of a partition, by its commit record. Fails if the partition has lost the row since.
    pub fn fill(&mut self, partition: u32, commit: u64) -> Result<(), String> {
        match self.nodes.get_mut(&partition) {
            Some(known) if known.empty.is_none_or(|since| since <= commit) => known.empty = None,
            _ => return Err("a partition was dropped, detached or truncated".into()),
        }
        Ok(())
    }

    /// Records a streamed `TRUNCATE` of a partitioned table.
    pub fn truncate(&mut self) {
        self.nodes.values_mut().for_each(|known| known.empty = known.empty.or(Some(0)));
    }
}

fn is_equivalent(old: u32, new: u32) -> bool {
    old == new || EQUIVALENT_TYPES.iter().any(|pair| [old, new].iter().all(|oid| pair.iter().any(|ty| ty.oid() == *oid)))
}

fn hash(ty: &UserType, last: u32) -> String {
    let parts: Vec<_> = ty.parts.iter().filter(|(number, _)| *number <= last).collect();
    hex::encode(&digest::digest(&digest::SHA256, serde_json::json!(parts).to_string().as_bytes()).as_ref()[..8])
}
