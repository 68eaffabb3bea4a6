//! Erasure requests: validates the subjects, and adds their hashes to the ledger and their count to an erasure, atomically.

use super::receipt::{self, Erasure, ErasureState};
use cluster_client::Cluster;
use cluster_client::erasure::LedgerKey;
use common::ids::TableId;
use common::limits::MAX_KEY_BYTES;
use common::time::Micros;
use common::value::{Value, ValueType};
use common::{Error, Result};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// Subjects in one request.
const MAX_SUBJECTS: usize = 1_000;
/// The record with the newest erasure id and a nonce. Every request changes it, so that concurrent requests conflict.
const LAST_REQUEST: &str = "erasure/last";

/// A request to erase subjects.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ErasureRequest {
    /// The values of the subject column, as text. At most 1,000, of up to 4,096 bytes each.
    pub subjects: Vec<String>,
    /// The `subject.kind` of the tables. It may be omitted if all tables have the same kind.
    #[serde(default)]
    pub kind: Option<String>,
}

/// Records a request. From then on, writes of the subjects' rows are rejected. Returns the erasure that will finish it.
///
/// # Errors
/// `InvalidArgument` for subjects that no table can hold, `FailedPrecondition` if the ledger is full.
pub async fn request(cluster: &Cluster, request: &ErasureRequest) -> Result<Erasure> {
    let kind = validate(&cluster.catalog(), request)?;
    let create_key = |catalog: &Catalog| match LedgerKey::of(catalog) {
        Some(_) => Ok((None, ())),
        None => Ok((Some(Command::write_records(vec![LedgerKey::create()?])), ())),
    };
    receipt::transact(cluster, create_key).await?;
    receipt::transact(cluster, |catalog| record(catalog, &kind, &request.subjects, cluster.clock().now())).await
}

fn record(catalog: &Catalog, kind: &str, subjects: &[String], now: Micros) -> Result<(Option<Command>, Erasure)> {
    let key = LedgerKey::of(catalog).ok_or_else(|| Error::internal("the erasure ledger has no key"))?;
    let open = receipt::open(catalog)?;
    let running = |entry: &String| {
        let id: u64 = catalog.record(entry)?.parse().ok()?;
        open.iter().find(|erasure| erasure.id == id)
    };
    let entries: BTreeSet<String> = subjects.iter().map(|subject| key.entry(kind, subject)).collect();
    let new: Vec<_> = entries.iter().filter(|entry| running(entry).is_none()).collect();
    if let Some(erasure) = entries.iter().filter_map(running).max_by_key(|erasure| erasure.id).filter(|_| new.is_empty()) {
        return Ok((None, erasure.clone()));
    }
    let (erasure, mut writes) = join(catalog, now, |erasure| {
        erasure.subjects += new.len() as u64;
        erasure.kinds.insert(kind.to_owned());
    })?;
    for entry in &new {
        writes.push(RecordWrite::put(*entry, &erasure.id)?);
    }
    let detail = format!("erasure {}: {} of the kind '{kind}'", erasure.id, new.len());
    Ok((Some(Command::write_records(writes).noted("erase", detail)), erasure))
}

/// Has the next erasure purge a restored or cloned table.
pub(super) async fn purge_copy(cluster: &Cluster, table: TableId) -> Result<()> {
    let build = |catalog: &Catalog| {
        let (_, writes) = join(catalog, cluster.clock().now(), |erasure| _ = erasure.copies.insert(table.0))?;
        Ok((Some(Command::write_records(writes)), ()))
    };
    receipt::transact(cluster, build).await
}

/// Adds work to the erasure that has not started, or to a new one.
pub(super) fn join(catalog: &Catalog, now: Micros, add: impl FnOnce(&mut Erasure)) -> Result<(Erasure, Vec<RecordWrite>)> {
    let last = catalog.record(LAST_REQUEST);
    let (last_id, _): (u64, u64) = last.map(|record| record.parse()).transpose()?.unwrap_or_default();
    let waiting = receipt::open(catalog)?.into_iter().find(|erasure| !erasure.started);
    let mut erasure = waiting.unwrap_or_else(|| Erasure { id: last_id + 1, requested_at: now.to_rfc3339(), ..Erasure::default() });
    erasure.state = ErasureState::Deleting;
    add(&mut erasure);
    let counter = RecordWrite::put(LAST_REQUEST, &(erasure.id, rand::random::<u64>()))?.if_version(last.map_or(0, |record| record.version));
    let writes = vec![counter, erasure.write(catalog)?];
    Ok((erasure, writes))
}

/// Returns the kind of the subjects. Errors name a subject by its position only.
fn validate(catalog: &Catalog, request: &ErasureRequest) -> Result<String> {
    let count = request.subjects.len();
    if !(1..=MAX_SUBJECTS).contains(&count) {
        return Err(Error::invalid(format!("subjects: {count} are given: give 1 to {MAX_SUBJECTS}")));
    }
    let declared = catalog.tables.all().filter_map(|table| {
        let subject = table.spec.subject.as_ref()?;
        Some((subject.kind.as_str(), table.spec.type_of(&subject.column)?))
    });
    let declared: Vec<(&str, ValueType)> = declared.collect();
    let kinds = Vec::from_iter(declared.iter().map(|(kind, _)| *kind).collect::<BTreeSet<_>>());
    let kind = match (request.kind.as_deref(), kinds.as_slice()) {
        (_, []) => return Err(Error::invalid("no table declares a subject: add `subject: {column: NAME}` to the sources")),
        (None, [only]) => *only,
        (Some(kind), _) if kinds.contains(&kind) => kind,
        _ => return Err(Error::invalid(format!("kind: give one of {}", kinds.join(", ")))),
    };
    let types: Vec<ValueType> = declared.iter().filter(|(of, _)| *of == kind).map(|(_, ty)| *ty).collect();
    for (number, subject) in (1..).zip(&request.subjects) {
        check_subject(subject, &types, &request.subjects)
            .map_err(|why| Error::invalid(format!("subject {number} of the kind '{kind}' {why}")))?;
    }
    Ok(kind.to_owned())
}

/// The ledger compares text. `007` would match a string column, and silently miss the same subject in an `int64` column.
fn check_subject(subject: &str, types: &[ValueType], all: &[String]) -> Result<(), String> {
    if subject.len() > MAX_KEY_BYTES {
        return Err(format!("is longer than {MAX_KEY_BYTES} bytes: give each identifier separately"));
    }
    let stored_as = |ty: ValueType| Value::parse(ty, subject).ok().map(|value| value.to_text());
    if subject.is_empty() || !types.iter().any(|ty| stored_as(*ty).is_some_and(|text| text == subject)) {
        return Err("is empty or fits no subject column: write it as a query shows it".into());
    }
    match types.iter().find(|ty| stored_as(**ty).is_some_and(|text| !all.contains(&text))) {
        Some(ty) => Err(format!(
            "would miss the {ty} columns, which spell it differently: give their spelling too, or give those tables another kind"
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_must_match_every_column_type_that_can_hold_it() {
        let check =
            |subject: &str, other: &str| check_subject(subject, &[ValueType::String, ValueType::Int64], &[subject.into(), other.into()]);
        assert!(check("007", "8").unwrap_err().contains("would miss the int64 columns"));
        assert_eq!([check("007", "7"), check("7", "8"), check("ann", "8")], [Ok(()), Ok(()), Ok(())]);
        assert!(check(&"a".repeat(MAX_KEY_BYTES + 1), "8").unwrap_err().contains("is longer"));
    }
}
