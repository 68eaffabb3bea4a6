//! The protection in a table backup: the erasure ledger, row policies and inherited tags of its time.
//!
//! The cluster that made the backup applies its present ones. Another cluster installs these, and refuses a restore that would lose them.

use super::Ledger;
use super::imports::import_erasures;
use crate::state::ClusterState;
use crate::state::tables::lineage::declared_tags;
use crate::state::tables::{dropped_origins, renames, sequences, subjects};
use common::ids::TableId;
use common::schema::{Generated, SubjectSpec, Table, TableKind};
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::erasure::{IMPORTED_KEYS, LEDGER, imported_entries};
use protocol::catalog::{Record, RecordWrite};
use protocol::environment::split;
use protocol::rpc::master::{BackupContents, Command};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The records of the access policy. Masters move its conditions as JSON, and never evaluate them.
const POLICY: &str = "access/policy";
const KEPT: &str = "access/kept";

/// Row conditions by role.
type Rules = serde_json::Map<String, Value>;
type Tags = BTreeMap<String, BTreeSet<String>>;

/// What protects a table in its cluster, besides its own spec.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Protection {
    cluster: String,
    /// The records of the cluster's ledger, and of those that the table has imported. `None` while they are sealed.
    ledger: Option<Vec<Record>>,
    /// Those records, encrypted with the masters' backup key.
    #[serde(skip_serializing_if = "Option::is_none")]
    sealed_ledger: Option<Vec<u8>>,
    /// A snapshot can be older than this declaration.
    subject: Option<Box<SubjectSpec>>,
    tags: Tags,
    /// See [`Policy::id`].
    policy: Option<Vec<u8>>,
    /// By the name of the table, or of a source of its copied rows.
    row_policies: BTreeMap<String, Rules>,
}

impl Protection {
    /// The protection of `table`, which may be an earlier form of a table of `state`.
    ///
    /// # Errors
    /// `Internal` if the policy does not decode.
    pub fn of(cluster: &str, state: &ClusterState, table: &Table) -> Result<Self> {
        let (policy, copy) = (Policy::of(state)?, Table { id: TableId(0), origins: names(table), ..table.clone() });
        let subject = subjects::of_origin(state, &copy, false).or_else(|| table.spec.subject.clone());
        let mut ledger: Vec<Record> = state.records_under(LEDGER).filter(|_| subject.is_some()).cloned().collect();
        for import in &table.imported_erasures {
            ledger.extend(state.records.get(&format!("{IMPORTED_KEYS}{}", import.ledger)).cloned());
            ledger.extend(state.records_under(&imported_entries(&import.ledger)).cloned());
        }
        let sources = table.lineage.sources.iter().filter_map(|source| Some((source.name.clone(), policy.of_name(&source.name)?)));
        let row_policies = sources.chain(policy.of_table(table).map(|rules| (split(&table.name).1, rules))).collect();
        Ok(Self {
            cluster: cluster.to_owned(),
            ledger: Some(ledger),
            sealed_ledger: None,
            subject,
            tags: inherited_tags(state, table),
            policy: policy.id(),
            row_policies,
        })
    }

    /// Encrypts the ledger, whose key is a secret.
    pub(crate) fn seal_ledger(&mut self, seal: impl FnOnce(&[u8]) -> Result<Vec<u8>>) -> Result<()> {
        if let Some(records) = self.ledger.take_if(|records| !records.is_empty()) {
            let plain = serde_json::to_vec(&records).map_err(|e| Error::internal(format!("the ledger does not encode: {e}")))?;
            self.sealed_ledger = Some(seal(&plain)?);
        }
        Ok(())
    }

    /// Decrypts the ledger. One that does not open counts as missing, because the cluster that made the backup does not need it.
    pub(crate) fn opened(mut self, open: impl FnOnce(&[u8]) -> Result<Vec<u8>>) -> Self {
        if let Some(sealed) = &self.sealed_ledger {
            self.ledger = open(sealed).ok().and_then(|plain| serde_json::from_slice(&plain).ok());
        }
        self
    }
}

/// The production names of a table and of its origins, nearest first.
fn names(table: &Table) -> Vec<String> {
    [&table.name].into_iter().chain(&table.origins).map(|name| split(name).1).collect()
}

/// The tags that a raw table has through its origins and sources.
fn inherited_tags(state: &ClusterState, table: &Table) -> Tags {
    let mut all = Tags::new();
    for origin in names(table).iter().filter_map(|name| state.table_named(name)) {
        declared_tags(origin).into_iter().for_each(|(column, tags)| all.entry(column).or_default().extend(tags));
    }
    for mut edge in table.lineage.sources.iter().cloned() {
        let Some(source) = edge.table.and_then(|id| state.tables.get(&id)) else { continue };
        edge.follow(source);
        let tags = declared_tags(source);
        for (name, column) in edge.columns.into_iter().filter(|(name, _)| !table.lineage.untagged.contains(name)) {
            all.entry(name).or_default().extend(column.tags_in(&tags));
        }
    }
    all.retain(|_, tags| !tags.is_empty() && table.kind == TableKind::Raw);
    all
}

/// The row policies of a cluster. A missing record is null.
struct Policy {
    applied: Value,
    kept: Value,
}

impl Policy {
    fn of(state: &ClusterState) -> Result<Self> {
        let read = |key: &str| state.records.get(key).map_or(Ok(Value::Null), |record| record.parse::<Value>());
        Ok(Self { applied: read(POLICY)?, kept: read(KEPT)? })
    }

    /// A hash of its secret key. A cluster that was restored from a backup has the same one.
    fn id(&self) -> Option<Vec<u8>> {
        self.applied.get("key").map(|key| ring::digest::digest(&ring::digest::SHA256, key.to_string().as_bytes()).as_ref().to_vec())
    }

    fn of_name(&self, name: &str) -> Option<Rules> {
        match self.applied["policy"]["row_policies"][name].as_object() {
            Some(rules) => Some(rules.iter().map(|(role, rule)| (role.clone(), rule["condition"].clone())).collect()),
            None => self.kept["origins"].as_array()?.iter().find(|entry| entry[0] == name)?[1].as_object().cloned(),
        }
    }

    fn of_table(&self, table: &Table) -> Option<Rules> {
        let named = names(table).iter().find_map(|name| self.of_name(name));
        let Some(kept) = self.kept["tables"][table.id.0.to_string()]["rows"].as_object() else { return named };
        let Some(named) = named else { return Some(kept.clone()) };
        let both = |(role, rule): (&String, &Value)| named.get(role).map(|other| (role.clone(), json!({"all": [rule, other]})));
        Some(kept.iter().filter_map(both).collect())
    }
}

/// A request to restore one table into the cluster `cluster`.
pub struct TableRestore<'a> {
    state: &'a ClusterState,
    cluster: &'a str,
    name: String,
    allow_unprotected: bool,
    writes: Vec<RecordWrite>,
    notes: Vec<String>,
    /// The protection that cannot be applied.
    losses: Vec<String>,
}

impl<'a> TableRestore<'a> {
    /// `name` is that of the new table.
    #[must_use]
    pub fn new(cluster: &'a str, state: &'a ClusterState, name: String, allow_unprotected: bool) -> Self {
        Self { state, cluster, name, allow_unprotected, writes: Vec::new(), notes: Vec::new(), losses: Vec::new() }
    }

    /// Applies the protection of a table backup. Its document may have none.
    ///
    /// # Errors
    /// `Internal` if a record does not decode.
    pub fn of_backup(mut self, contents: &mut BackupContents, protection: Option<&Protection>, begun_at: Micros) -> Result<Self> {
        let (is_foreign, table) = (!contents.backup.starts_with(self.cluster), &mut contents.table);
        table.former_inputs.is_incomplete |= protection.is_none();
        if let Some(protection) = protection.filter(|_| is_foreign) {
            table.spec.subject.clone_from(&protection.subject);
            self.install(table, protection)?;
        } else if is_foreign {
            self.notes.push("the backup has no row policies: give the table one if it needs it".into());
        } else {
            self.follow(table, begun_at);
        }
        if table.spec.constraints.values().any(|rule| rule.generated == Some(Generated::Serial)) {
            self.notes.push("a table backup has no sequences, so the ids of deleted rows can repeat: move them on with setval".into());
        }
        let has_foreign_subjects = is_foreign && table.spec.subject.is_some();
        let Some((protection, records)) = protection.and_then(|protection| Some((protection, protection.ledger.as_ref()?))) else {
            let loss = match protection {
                Some(_) => "the backup's erasures are encrypted, and need the backup_key_file of the cluster that made it",
                None => "the backup lacks the erasures of the cluster that made it",
            };
            self.losses.extend(has_foreign_subjects.then(|| loss.to_owned()));
            return Ok(self);
        };
        let (mut ledger, mut origin) = (Ledger::default(), ClusterState::default());
        (ledger.cluster, ledger.records) = (protection.cluster.clone(), records.clone());
        origin.records.extend(records.iter().map(|record| (record.key.clone(), record.clone())));
        self.writes.extend(import_erasures(table, &ledger, &origin, self.state)?);
        let later = || format!("the backup lacks the erasures after {}: repeat them in this cluster", begun_at.to_rfc3339());
        self.notes.extend(has_foreign_subjects.then(later));
        Ok(self)
    }

    /// Applies the newest ledger of a repository, and the policy and the sequences of the backed-up state `origin`.
    ///
    /// # Errors
    /// `Internal` if a record does not decode.
    pub fn of_repository(mut self, table: &mut Table, ledger: &Ledger, origin: &ClusterState, begun_at: Micros) -> Result<Self> {
        table.former_inputs.is_incomplete |= !origin.keeps_lineage();
        self.writes.extend(sequences::staged(origin, table.id)?);
        if ledger.cluster != self.cluster {
            let protection = Protection::of(&ledger.cluster, origin, table)?;
            self.install(table, &protection)?;
        } else {
            self.follow(table, begun_at);
        }
        self.writes.extend(import_erasures(table, ledger, origin, self.state)?);
        Ok(self)
    }

    /// Connects a backup of this cluster with the tables whose present protection applies to it.
    fn follow(&mut self, table: &mut Table, since: Micros) {
        renames::catch_up(self.state, table, since);
        if renames::is_forgotten(self.state, table, since) {
            self.losses.push("the backup was made so long ago that the last tags and subject of its table are unknown".into());
        }
    }

    /// Keeps the row policies as those of dropped tables. A policy that this cluster has for the same name takes precedence.
    fn install(&mut self, table: &mut Table, protection: &Protection) -> Result<()> {
        *table = dropped_origins::tagged(table.clone(), &protection.tags);
        let (mut policy, mut added) = (Policy::of(self.state)?, Vec::new());
        // The files of a restored cluster go on describing the tables that it has.
        let is_continued = |name: &str| protection.policy == policy.id() && self.state.table_named(name).is_some();
        let lacks = |name: &str| policy.of_name(name).is_none() && !is_continued(name);
        let has_own = policy.applied["policy"]["row_policies"][split(&self.name).1].is_object();
        for (name, rules) in protection.row_policies.iter().filter(|(name, _)| !has_own && lacks(name)) {
            // A kept policy would also restrict the copies of this cluster's namesake.
            if !policy.applied.is_null() && self.state.table_named(name).is_some() {
                self.losses.push(format!("'{name}' has a row policy in the backup, but none in this cluster"));
            } else {
                self.notes.push(format!("the backup's row policy of '{name}' applies until the table gets its own"));
                added.push(json!([name, rules]));
            }
        }
        if !added.is_empty() {
            policy.kept["origins"] = policy.kept["origins"].as_array().cloned().into_iter().flatten().chain(added).collect();
            self.writes.push(RecordWrite::put(KEPT, &policy.kept)?.if_version(self.state.records.get(KEPT).map_or(0, |kept| kept.version)));
        }
        Ok(())
    }

    /// The command to commit.
    ///
    /// # Errors
    /// `FailedPrecondition` if protection is lost, and the request does not allow that.
    pub fn command(mut self, location: String, mut contents: BackupContents) -> Result<Command> {
        let has_erasures = contents.table.kind == TableKind::Raw && self.state.has_erasures_for(&contents.table);
        let list = if has_erasures { &mut self.losses } else { &mut self.notes };
        list.extend(subjects::lost_column(self.state, &contents.table));
        if !self.losses.is_empty() && !self.allow_unprotected {
            let (name, losses) = (&self.name, self.losses.join("; "));
            return Err(Error::refused(format!("cannot protect '{name}': {losses}; to restore it anyway, pass --allow-unprotected")));
        }
        let all: Vec<_> = contents.warning.take().into_iter().chain(self.losses).chain(self.notes).collect();
        contents.warning = (!all.is_empty()).then(|| all.join("; "));
        let contents = Some(Box::new(contents));
        Ok(Command::RestoreTable { location, name: self.name, contents, allow_unprotected: false }.with_records(self.writes))
    }
}
