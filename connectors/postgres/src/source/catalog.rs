//! Reads PostgreSQL's catalog. One statement gives a consistent reading of many tables, and describes only those that have changed.

use super::encoding::Encoding;
use super::table::{Generated, Table};
use super::values::BaseType;
use super::visibility::Visibility;
use crate::connect::{Client, failure};
use connector_api::{Failure, Result};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;
use tokio_postgres::{Row, Statement};

/// The planner overestimates the statement. It would compile it, plan it for each call, and scan small catalogs once for each table.
pub(super) const PLANNER_SETTINGS: &str =
    "set jit = off; set plan_cache_mode = force_generic_plan; set enable_seqscan = off; set enable_bitmapscan = off";
/// Publications have row filters, column lists and schemas from this version on.
const FILTERS_VERSION: i32 = 150_000;
/// From this version on, a replication session notices that a table has become a partition of a published one.
const ATTACH_VERSION: i32 = 150_000;
/// Publications can have stored generated columns from this version on.
const GENERATED_VERSION: i32 = 180_000;
const SCHEMA_ENTRY: &str = "(select s.oid::int8 from pg_publication_namespace s
    where s.pnpubid = p.oid and s.pnnspid = (select relnamespace from pg_class where oid = line.id))";

/// Follows domains, and one level of arrays, to a base type.
const BASE_TYPES: &str = "
    with recursive step(id, modifier, place, is_array, depth) as (
        select *, false, 0 from unnest($1::oid[], $2::int4[]) with ordinality
        union all
        select case t.typtype when 'd' then t.typbasetype else t.typelem end, greatest(modifier, t.typtypmod), place,
            is_array or t.typtype <> 'd', depth + 1
        from step join pg_type t on t.oid = id
        where t.typtype = 'd' or not is_array and t.typinput = 'array_in'::regproc and t.typdelim = ',')
    select distinct on (place) id, modifier, is_array, exists (select from pg_type where oid = id and typtype = 'e')
    from step order by place, depth desc";

/// The settings of the publication.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    /// The transaction that last changed them.
    pub version: u32,
    is_via_root: bool,
    /// Whether it publishes all operations.
    is_whole: bool,
    pub has_generated: bool,
}

/// What one statement has seen of a table.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    /// It is the same allocation for as long as the table is unchanged.
    pub table: Option<Arc<Table>>,
    pub publication: Option<Settings>,
    pub visibility: Arc<Visibility>,
    pub at: Instant,
    stamp: String,
}

/// A table to read.
pub(super) struct Wanted<'a> {
    /// The schemas and names that it may have, best first.
    pub candidates: Vec<(&'a str, &'a str)>,
    /// The columns and paths of its file. `None` wants all that can be captured.
    pub mentioned: Option<&'a [String]>,
    pub known: Option<&'a Reading>,
}

impl<'a> Wanted<'a> {
    /// Both the schema and the table can have dots, and `public` can be left out.
    pub fn named(name: &'a str, mentioned: &'a [String], known: Option<&'a Reading>) -> Self {
        let splits = name.match_indices('.').map(|(at, _)| (&name[..at], &name[at + 1..]));
        Self { candidates: splits.chain([("public", name)]).collect(), mentioned: Some(mentioned), known }
    }

    /// A generated column is captured only on request, because it may reveal a private one.
    fn mentions(&self, column: &str) -> bool {
        let is_within = |path: &String| path.strip_prefix(column).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        self.mentioned.is_none_or(|paths| paths.iter().any(is_within))
    }
}

pub(super) struct Catalog {
    /// As `server_version_num`.
    pub version: i32,
    pub encoding: Encoding,
    pub publication: String,
    /// Whether Stele creates, changes and drops the publication.
    pub owns_publication: bool,
    base_types: Mutex<BTreeMap<(u32, i32), BaseType>>,
}

impl Catalog {
    pub async fn open(client: &Client, publication: String, owns_publication: bool) -> Result<Self> {
        let facts = "select current_setting('server_version_num')::int4, current_setting('server_encoding')";
        let row = client.query_one(facts, &[]).await.map_err(failure)?;
        let encoding = Encoding::of(row.get(1), publication.is_ascii());
        Ok(Self { version: row.get(0), encoding, publication, owns_publication, base_types: Mutex::default() })
    }

    pub fn can_publish_generated(&self) -> bool {
        self.version >= GENERATED_VERSION
    }

    pub fn notices_attached_partitions(&self) -> bool {
        self.version >= ATTACH_VERSION
    }

    /// The statement of [`Self::read`]. The connection needs [`PLANNER_SETTINGS`].
    pub async fn prepare(&self, client: &Client) -> Result<Statement> {
        let (filter, schema) = if self.version >= FILTERS_VERSION {
            ("r.prqual is not null or r.prattrs is not null", SCHEMA_ENTRY)
        } else {
            ("false", "null")
        };
        client.prepare(&include_str!("catalog.sql").replace("/*FILTER*/", filter).replace("/*SCHEMA*/", schema)).await.map_err(failure)
    }

    pub async fn read(&self, client: &Client, statement: &Statement, wanted: &[Wanted<'_>]) -> Result<Vec<Reading>> {
        let (mut indexes, mut schemas, mut names, mut stamps) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (index, table) in wanted.iter().enumerate() {
            for (schema, name) in &table.candidates {
                indexes.push(index as i32);
                schemas.push(*schema);
                names.push(*name);
            }
            stamps.push(table.known.map_or("", |known| known.stamp.as_str()));
        }
        let encoding = self.encoding.wire_name();
        let rows = client.query(statement, &[&indexes, &schemas, &names, &stamps, &self.publication, &encoding]).await.map_err(failure)?;
        let absent = absent(rows.first().ok_or_else(|| Failure::transient("PostgreSQL has returned no row"))?)?;
        let (mut readings, mut described) = (vec![absent; wanted.len()], Vec::new());
        for row in &rows {
            let Some(index) = row.get::<_, Option<i32>>(5).map(|index| index as usize) else { continue };
            if !readings[index].stamp.is_empty() {
                continue;
            }
            readings[index].stamp = row.get(6);
            match row.get::<_, Option<&[u8]>>(7) {
                Some(json) => described.push((index, self.parse(json)?)),
                None => readings[index].table = wanted[index].known.and_then(|known| known.table.clone()),
            }
        }
        let declared: Vec<_> = described.iter().flat_map(|(_, table)| &table.columns).map(|column| column.declared).collect();
        let mut bases = self.base_types(client, &declared).await?.into_iter();
        for (index, mut table) in described {
            table.columns.iter_mut().zip(&mut bases).for_each(|(column, base)| column.base = base);
            self.apply_publication(&mut table, &wanted[index], readings[index].publication);
            readings[index].table = Some(Arc::new(table));
        }
        Ok(readings)
    }

    fn parse(&self, json: &[u8]) -> Result<Table> {
        serde_json::from_str(&self.encoding.lossy(json)).map_err(|e| Failure::transient(e).context("cannot read PostgreSQL's catalog"))
    }

    fn apply_publication(&self, table: &mut Table, wanted: &Wanted<'_>, settings: Option<Settings>) {
        let has_stored = self.can_publish_generated() && (self.owns_publication || settings.is_some_and(|settings| settings.has_generated));
        for column in &mut table.columns {
            column.is_captured =
                column.generated.is_none_or(|kind| kind == Generated::Stored && has_stored && wanted.mentions(&column.name));
        }
        table.forbidden = match (self.can_publish_generated(), has_stored) {
            (false, _) => &[],
            (true, true) => &[Generated::Virtual],
            (true, false) => &[Generated::Virtual, Generated::Stored],
        };
        let entry = match (settings.filter(|settings| settings.is_whole), table.entries.split_first()) {
            (Some(settings), Some((own, above))) if settings.is_via_root => above.iter().all(|entry| *entry == 0).then_some(*own),
            (Some(_), Some(_)) if !table.is_partitioned => table.entries.iter().copied().find(|entry| *entry != 0),
            _ => None,
        };
        table.member = entry.filter(|entry| *entry > 0);
    }

    /// The base types of columns, from their type OIDs and modifiers. They never change.
    pub async fn base_types(&self, client: &Client, declared: &[(u32, i32)]) -> Result<Vec<BaseType>> {
        let unknown: BTreeSet<(u32, i32)> = {
            let known = self.base_types.lock();
            declared.iter().filter(|declared| !known.contains_key(*declared)).copied().collect()
        };
        if !unknown.is_empty() {
            let (oids, modifiers): (Vec<u32>, Vec<i32>) = unknown.iter().copied().unzip();
            let rows = client.query(BASE_TYPES, &[&oids, &modifiers]).await.map_err(failure)?;
            let base = |row: &Row| BaseType { oid: row.get(0), modifier: row.get(1), is_array: row.get(2), is_enum: row.get(3) };
            self.base_types.lock().extend(unknown.into_iter().zip(rows.iter().map(base)));
        }
        let known = self.base_types.lock();
        Ok(declared.iter().map(|declared| known.get(declared).copied().unwrap_or_default()).collect())
    }
}

/// The reading of a table that does not exist.
fn absent(row: &Row) -> Result<Reading> {
    let settings = |version| Settings { version, is_via_root: row.get(2), is_whole: row.get(3), has_generated: row.get(4) };
    let (publication, visibility) = (row.get::<_, Option<u32>>(1).map(settings), Arc::new(Visibility::parse(row.get(0))?));
    Ok(Reading { table: None, publication, visibility, at: Instant::now(), stamp: String::new() })
}
