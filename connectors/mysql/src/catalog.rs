//! Table definitions, from `information_schema`.

use crate::connect::{Session, identifier, literal};
use crate::values::Kind;
use connector_api::{Failure, Layout, Result, SourceColumn};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableName {
    pub database: String,
    pub table: String,
}

impl TableName {
    pub fn new(database: &str, table: &str) -> Self {
        Self { database: database.to_owned(), table: table.to_owned() }
    }

    /// Reads `TABLE` or `DATABASE.TABLE`. Only the default database can have a dot in its name.
    pub fn parse(name: &str, default: &str) -> Result<Self> {
        let in_default = name.strip_prefix(default).and_then(|rest| rest.strip_prefix('.')).map(|table| (default, table));
        match in_default.or_else(|| name.split_once('.')).unwrap_or((default, name)) {
            ("", _) => Err(Failure::incompatible(format!("table '{name}' has no database: write DATABASE.TABLE, or name one in the url"))),
            (database, table) => Ok(Self::new(database, table)),
        }
    }

    /// The tables of a database, or of all user databases if the name is empty.
    pub async fn list(session: &mut Session, database: &str) -> Result<Vec<Self>> {
        let filter = match database {
            "" => "not in ('mysql', 'sys', 'information_schema', 'performance_schema')".to_owned(),
            name => format!("= {}", literal(name)),
        };
        let sql = format!(
            "select table_schema, table_name from information_schema.tables
             where table_type in ('BASE TABLE', 'SYSTEM VERSIONED') and table_schema {filter} order by 1, 2"
        );
        Ok(session.rows(&sql).await?.into_iter().map(|[database, table]| Self { database, table }).collect())
    }

    pub fn quoted(&self) -> String {
        format!("{}.{}", identifier(&self.database), identifier(&self.table))
    }

    /// The CREATE TABLE statement, or nothing without a table privilege. MariaDB's catalog views hide constraints from read-only users.
    pub async fn definition(&self, session: &mut Session) -> Result<String> {
        let rows = session.rows_if_allowed(&format!("show create table {}", self.quoted())).await?;
        Ok(rows.into_iter().flatten().map(|[_, definition]| definition).collect())
    }

    fn query(&self, columns: &str, view: &str) -> String {
        let (database, table) = (literal(&self.database), literal(&self.table));
        format!("select {columns} from information_schema.{view} where table_schema = {database} and table_name = {table}")
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

pub(crate) struct Column {
    pub name: String,
    pub kind: Kind,
    /// The type as the server prints it, with its collation.
    pub native_type: String,
    pub charset: String,
    pub is_excluded: bool,
    backfilled: bool,
}

pub(crate) struct KeyPart {
    pub column: String,
    /// Whether the index has whole values in ascending order.
    pub is_sorted: bool,
    pub is_primary: bool,
}

pub(crate) struct Table {
    pub name: TableName,
    pub table_type: String,
    pub engine: String,
    pub columns: Vec<Column>,
    pub key: Vec<KeyPart>,
}

impl Table {
    pub async fn load(session: &mut Session, name: &TableName, excluded: &[String]) -> Result<Option<Self>> {
        let found = session.rows(&name.query("table_schema, table_name, table_type, engine", "tables")).await?.pop();
        let Some([database, table, table_type, engine]) = found else { return Ok(None) };
        let name = TableName { database, table };
        let (columns, key) = (columns(session, &name, excluded).await?, key(session, &name).await?);
        Ok(Some(Self { name, table_type, engine, columns, key }))
    }

    pub async fn estimate_rows(&self, session: &mut Session) -> Result<u64> {
        let [rows] = session.row(&self.name.query("table_rows", "tables")).await?;
        Ok(rows.parse().unwrap_or(0))
    }

    pub fn charsets(tables: &[Self]) -> Vec<&str> {
        tables.iter().flat_map(|table| &table.columns).map(|column| column.charset.as_str()).collect()
    }

    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub fn layout(&self) -> Layout {
        let describe = |column: &Column| SourceColumn {
            name: column.name.clone(),
            ty: column.kind.value_type(),
            id: None,
            // Tables that hold addresses in the notation of RFC 5952 have the revision `inet6`, and are copied again.
            revision: if column.kind == Kind::Inet6 { "inet6 as printed".to_owned() } else { column.native_type.clone() },
            backfilled: column.backfilled,
        };
        let key = self.key.iter().map(|part| part.column.clone()).collect();
        Layout { columns: self.columns.iter().map(describe).collect(), key, deferred_key: false }
    }

    /// Fails if DDL has run since the runtime read the layout.
    pub fn verify(&self, layout: &Layout) -> Result<()> {
        if self.layout() == *layout { Ok(()) } else { Err(Failure::transient(format!("the columns of {} have just changed", self.name))) }
    }

    /// The query for all rows. Excluded columns are null.
    pub fn select(&self) -> String {
        let expression = |column: &Column| match column.kind {
            _ if column.is_excluded => "null".to_owned(),
            Kind::Uuid | Kind::Inet6 => format!("cast({} as binary(16))", identifier(&column.name)),
            Kind::Inet4 => format!("cast({} as binary(4))", identifier(&column.name)),
            _ => identifier(&column.name),
        };
        format!("select {} from {}", self.columns.iter().map(expression).collect::<Vec<_>>().join(", "), self.name.quoted())
    }
}

async fn columns(session: &mut Session, table: &TableName, excluded: &[String]) -> Result<Vec<Column>> {
    let fields = "column_name, data_type, column_type, numeric_precision, numeric_scale, character_set_name, collation_name,
        is_nullable = 'NO' or coalesce(column_default, 'NULL') <> 'NULL' or extra <> ''";
    let rows = session.rows::<8>(&format!("{} order by ordinal_position", table.query(fields, "columns"))).await?;
    // MariaDB's JSON is LONGTEXT with a check constraint.
    let may_have_json = session.is_mariadb && rows.iter().any(|[_, data_type, ..]| data_type == "longtext");
    let definition = if may_have_json { table.definition(session).await? } else { String::new() };
    let column = |[name, data_type, full_type, precision, scale, charset, collation, backfilled]: [String; 8]| Column {
        kind: match data_type == "longtext" && definition.contains(&format!("CHECK (json_valid({}))", identifier(&name))) {
            true => Kind::JsonText,
            false => Kind::of(&data_type, &full_type, precision.parse().unwrap_or(0), scale.parse().unwrap_or(0)),
        },
        native_type: format!("{full_type} {collation}").trim_end().to_owned(),
        is_excluded: excluded.contains(&name),
        backfilled: backfilled == "1",
        charset,
        name,
    };
    Ok(rows.into_iter().map(column).collect())
}

/// The primary key, or else the first unique index without nullable columns and expressions.
async fn key(session: &mut Session, table: &TableName) -> Result<Vec<KeyPart>> {
    let query =
        table.query("index_name, column_name, nullable, sub_part is null and collation = 'A' and index_type <> 'HASH'", "statistics");
    let parts =
        session.rows::<4>(&format!("{query} and non_unique = 0 order by index_name <> 'PRIMARY', index_name, seq_in_index")).await?;
    let mut indexes = parts.chunk_by(|[a, ..], [b, ..]| a == b);
    let index = indexes.find(|index| index.iter().all(|[_, column, nullable, _]| !column.is_empty() && nullable != "YES"));
    Ok(index
        .into_iter()
        .flatten()
        .map(|[name, column, _, sorted]| KeyPart { column: column.clone(), is_primary: name == "PRIMARY", is_sorted: sorted == "1" })
        .collect())
}
