//! Stored dead letters: rewrites them when their table gets a subject or a private column.
//!
//! A letter is labelled before its own table declares the subject. The erasure ledger is then applied to the labelled letters.

use crate::claim::Claim;
use crate::declaration::Declaration;
use crate::redeclare::redeclare;
use cluster_client::Cluster;
use cluster_client::erasure::ErasedRows;
use common::row::{Mutation, ReadSpec, Row, RowMutation};
use common::schema::{Column, SubjectSpec, Table, TableSpec};
use common::time::TimeRange;
use common::value::Value;
use connector_api::Result;
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The part of a connector's state that holds [`Followed`].
const FOLLOWED: &str = "dead-letter-declarations";

/// The declarations that all stored letters follow.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Followed {
    digest: String,
    /// The subject column and kind of each table.
    subjects: BTreeMap<String, (String, String)>,
}

impl Followed {
    fn of(declarations: &[Declaration]) -> Self {
        let declared: Vec<_> = declarations.iter().filter(|declaration| !declaration.is_empty()).collect();
        if declared.is_empty() {
            return Self::default();
        }
        let digest = ring::digest::digest(&ring::digest::SHA256, &serde_json::to_vec(&declared).unwrap_or_default());
        let subjects = declared.iter().filter_map(|d| d.subject.as_ref().map(|s| (d.table.clone(), (s.column.clone(), s.kind.clone()))));
        Self { digest: hex::encode(digest), subjects: subjects.collect() }
    }
}

/// Makes the letters in the table `name`, and that table, follow a connector's declarations. It does little if they already do.
pub(crate) async fn follow(cluster: &Arc<Cluster>, claim: &Claim, name: &str, declarations: &[Declaration]) -> Result<()> {
    let (old, new): (Followed, _) = (claim.state(FOLLOWED)?.unwrap_or_default(), Followed::of(declarations));
    if old == new {
        return Ok(());
    }
    let is_letters = |table: &Arc<Table>| table.column("payload").is_some() && table.column("subject").is_some();
    if let Some(table) = cluster.table(name).ok().filter(is_letters) {
        let mut batches = cluster.read(&table, ReadSpec::default(), None);
        while let Some(rows) = batches.try_next().await? {
            let writes = rows.iter().filter_map(|row| rewrite(cluster, &table, row, declarations, (&old, &new))).collect();
            cluster.write(&table, writes).await?.into_iter().try_for_each(|written| written.map(drop))?;
        }
        loop {
            let (base, table) = (cluster.catalog().definitions_version, cluster.table(name)?);
            let spec = declared(table.spec.clone(), declarations);
            if spec == table.spec || redeclare(cluster, spec, base).await? {
                break;
            }
        }
    }
    Ok(claim.commit(vec![claim.put(FOLLOWED, &new)?]).await?)
}

/// Gives a dead-letter table the first kind among `declarations`, and the tags of the subject columns.
pub(crate) fn declared(mut spec: TableSpec, declarations: &[Declaration]) -> TableSpec {
    let subjects: Vec<_> = declarations.iter().filter_map(|declaration| declaration.subject.as_ref()).collect();
    if let Some(first) = subjects.first().filter(|first| spec.subject.as_ref().is_none_or(|own| own.kind != first.kind)) {
        let (column, kind) = ("subject".to_owned(), first.kind.clone());
        spec.subject = Some(Box::new(SubjectSpec { column, kind, opt_out: None, exempt: Vec::new() }));
    }
    for tag in subjects.iter().flat_map(|subject| &subject.tags) {
        let tags = &mut spec.notes.entry("subject".to_owned()).or_default().tags;
        if !tags.contains(tag) {
            tags.push(tag.clone());
        }
    }
    spec
}

/// The change of one letter, if it needs any.
fn rewrite(
    cluster: &Cluster,
    table: &Table,
    row: &Row,
    declarations: &[Declaration],
    (old, new): (&Followed, &Followed),
) -> Option<RowMutation> {
    let name = table.key_schema().decode(&row.key).ok()?.into_iter().next()??.to_text();
    let declaration = declarations.iter().find(|declaration| declaration.table == name && !declaration.is_empty())?;
    let columns = [table.column("payload")?, table.column("subject")?];
    let stored = columns.map(|column| text(row, column));
    let [mut payload, mut subject] = stored.clone();
    if let Some(declared) = &declaration.subject {
        let is_label_valid = old.subjects.get(&name).is_none_or(|was| Some(was) == new.subjects.get(&name));
        let own_kind = declarations.iter().find_map(|other| other.subject.as_ref()).map(|first| &first.kind);
        subject = subject.filter(|_| is_label_valid).or_else(|| declaration.subject_in(payload.as_ref()?));
        subject = subject.filter(|_| own_kind == Some(&declared.kind));
        // Personal data is stored only where an erasure finds it.
        payload = payload.filter(|_| subject.is_some());
    }
    let key = row.key.clone();
    let erased = ErasedRows::of(&cluster.catalog(), table.id);
    if erased.zip(subject.clone()).is_some_and(|(mut erased, subject)| erased.is_erased(Value::String(subject))) {
        return Some(RowMutation { key, mutations: vec![Mutation::DeleteRow] });
    }
    let wanted = [payload.and_then(|payload| declaration.redact(&payload)), subject];
    let changed = columns.into_iter().zip(wanted).zip(stored).filter(|((_, wanted), stored)| wanted != stored);
    let mutations: Vec<_> = changed.flat_map(|((column, wanted), _)| replace(column, wanted)).collect();
    (!mutations.is_empty()).then_some(RowMutation { key, mutations })
}

fn text(row: &Row, column: &Column) -> Option<String> {
    let cell = row.cells.iter().find(|cell| cell.family == column.family && cell.qualifier == column.stored())?;
    Some(String::from_utf8_lossy(&cell.value).into_owned())
}

/// The mutations that leave no earlier version of a text or JSON column.
fn replace(column: &Column, text: Option<String>) -> impl Iterator<Item = Mutation> + use<> {
    let (family, qualifier) = (column.family, column.stored());
    let delete = Mutation::DeleteColumn { family, qualifier: qualifier.clone(), timestamps: TimeRange::ALL };
    std::iter::once(delete).chain(text.map(|text| Mutation::Set {
        family,
        qualifier,
        timestamp: None,
        value: Value::String(text).to_cell(),
    }))
}
