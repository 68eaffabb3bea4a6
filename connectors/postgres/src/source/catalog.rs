//! Descriptions of tables, from PostgreSQL's catalog.

use super::values;
use crate::connect::{Client, failure};
use common::value::ValueType;
use connector_api::{Layout, Result, SourceColumn};

/// The key is the replica identity's index, or else the primary key, or else a unique index without nulls.
const TABLES: &str = "
    select c.oid, n.nspname || '.' || c.relname as name, format('%I.%I', n.nspname, c.relname) as quoted,
        c.relkind = 'p' as is_partitioned, c.relpersistence = 'p' as is_logged,
        c.relkind = 'r' and exists (select from pg_inherits where inhparent = c.oid) as is_inherited,
        has_schema_privilege(n.oid, 'usage') and has_any_column_privilege(c.oid, 'select') as is_readable,
        pg_has_role(c.relowner, 'usage') as is_owned, row_security_active(c.oid) as hides_rows,
        coalesce(k.names, '{}') as key, coalesce(not k.indimmediate, false) as deferred_key,
        (select min(p.oid::regclass::text) from pg_class p
         where p.oid = any(array(select relid::oid from pg_partition_tree(c.oid)) || c.oid)
            and (p.relreplident = 'f' or p.relreplident = c.relreplident and k.indimmediate
                 and (p.relreplident = 'd' and k.indisprimary or p.relreplident = 'i' and k.indisreplident)) is not true) as lacks_identity,
        array(select attname::text from pg_attribute where attrelid = c.oid and attgenerated <> '' and not attisdropped) as generated
    from pg_class c join pg_namespace n on n.oid = c.relnamespace
    left join lateral (
        select i.indisprimary, i.indisreplident, i.indimmediate, array_agg(a.attname::text order by part.place) as names
        from pg_index i cross join unnest(i.indkey) with ordinality as part(number, place)
        join pg_attribute a on a.attrelid = c.oid and a.attnum = part.number and part.place <= i.indnkeyatts
        where i.indrelid = c.oid and i.indisunique and i.indisvalid and i.indpred is null and i.indexprs is null
        group by i.indexrelid, 1, 2, 3 having bool_and(a.attnotnull and a.attgenerated = '')
        order by i.indisreplident desc, i.indisprimary desc, i.indexrelid limit 1) k on true
    where c.relkind in ('r', 'p') and n.nspname !~ '^(pg_|information_schema$)'
        and ($1::text[] is null and not c.relispartition
             or n.nspname || '.' || c.relname = any($1) or n.nspname = 'public' and c.relname = any($1))
    order by 2";

/// `ALTER COLUMN ... TYPE ... USING` can rewrite values and keep the type, so the revision is the version of the column's catalog row.
/// A volatile default that was dropped again leaves no trace but a new file.
const COLUMNS: &str = "
    select a.attname::text, a.atttypid, a.atttypmod,
        concat_ws(':', a.attrelid, a.xmin, (
            select md5(string_agg(enumlabel, ',' order by oid)) from pg_enum where enumtypid in (t.oid, t.typelem, t.typbasetype))),
        a.atthasdef or a.atthasmissing or a.attnotnull or c.relfilenode <> c.oid, concat_ws(':', a.attrelid, a.attnum)
    from pg_attribute a join pg_class c on c.oid = a.attrelid join pg_type t on t.oid = a.atttypid
    where a.attrelid = $1 and a.attnum > 0 and not a.attisdropped and a.attgenerated = '' order by a.attnum";

/// Follows domains, and one level of arrays, to a base type.
const BASE_TYPES: &str = "
    with recursive step(id, modifier, place, is_array, depth) as (
        select *, false, 0 from unnest($1::oid[], $2::int4[]) with ordinality
        union all
        select case t.typtype when 'd' then t.typbasetype else t.typelem end, greatest(modifier, t.typtypmod), place,
            is_array or t.typtype <> 'd', depth + 1
        from step join pg_type t on t.oid = id
        where t.typtype = 'd' or not is_array and t.typinput = 'array_in'::regproc and t.typdelim = ',')
    select distinct on (place) id, modifier, is_array from step order by place, depth desc";

#[derive(Clone)]
pub(super) struct Table {
    pub oid: u32,
    /// `schema.table`, as source files write it.
    pub name: String,
    /// The name for statements.
    pub quoted: String,
    pub is_partitioned: bool,
    pub is_inherited: bool,
    pub is_logged: bool,
    pub is_readable: bool,
    pub is_owned: bool,
    /// Whether row-level security applies to the user.
    pub hides_rows: bool,
    pub key: Vec<String>,
    pub deferred_key: bool,
    /// The table or one of its partitions, if its replica identity does not cover the key.
    pub lacks_identity: Option<String>,
    /// Columns that logical replication omits.
    pub generated: Vec<String>,
}

impl Table {
    /// The tables with these names, or all tables.
    pub async fn list(client: &Client, names: Option<&[&str]>) -> Result<Vec<Self>> {
        let table = |row: &tokio_postgres::Row| Self {
            oid: row.get("oid"),
            name: row.get("name"),
            quoted: row.get("quoted"),
            is_partitioned: row.get("is_partitioned"),
            is_inherited: row.get("is_inherited"),
            is_logged: row.get("is_logged"),
            is_readable: row.get::<_, Option<bool>>("is_readable").unwrap_or_default(),
            is_owned: row.get("is_owned"),
            hides_rows: row.get("hides_rows"),
            key: row.get("key"),
            deferred_key: row.get("deferred_key"),
            lacks_identity: row.get("lacks_identity"),
            generated: row.get("generated"),
        };
        Ok(client.query(TABLES, &[&names]).await.map_err(failure)?.iter().map(table).collect())
    }

    pub fn is_named(&self, name: &str) -> bool {
        self.name == name || self.name.strip_prefix("public.") == Some(name)
    }

    /// The table with its partitions, but without tables that inherit from it.
    pub fn own_rows(&self) -> String {
        if self.is_partitioned { self.quoted.clone() } else { format!("only {}", self.quoted) }
    }

    pub async fn layout(&self, client: &Client) -> Result<Layout> {
        let rows = client.query(COLUMNS, &[&self.oid]).await.map_err(failure)?;
        let types = value_types(client, rows.iter().map(|row| (row.get(1), row.get(2))).collect()).await?;
        let columns = rows.iter().zip(types).map(|(row, ty)| SourceColumn {
            name: row.get(0),
            id: row.get(5),
            ty,
            revision: row.get(3),
            backfilled: row.get(4),
        });
        Ok(Layout { columns: columns.collect(), key: self.key.clone(), deferred_key: self.deferred_key })
    }
}

/// The types of columns, from their type OIDs and modifiers.
pub(super) async fn value_types(client: &Client, declared: Vec<(u32, i32)>) -> Result<Vec<ValueType>> {
    let (oids, modifiers): (Vec<_>, Vec<_>) = declared.into_iter().unzip();
    let value_type = |row: &tokio_postgres::Row| {
        let scalar = values::scalar_type(row.get(0), row.get(1));
        if row.get(2) { ValueType::list(scalar).unwrap_or(ValueType::String) } else { scalar }
    };
    Ok(client.query(BASE_TYPES, &[&oids, &modifiers]).await.map_err(failure)?.iter().map(value_type).collect())
}
