//! Table definitions, from `information_schema`.

use crate::connect::{NO_SUCH_TABLE, Session, identifier, if_allowed, literal, texts};
use crate::values::Kind;
use connector_api::{Failure, Layout, Result, SourceColumn};
use mysql_async::Error;
use mysql_async::prelude::Queryable;
use std::fmt;

const TRANSACTIONAL_ENGINES: [&str; 2] = ["InnoDB", "ROCKSDB"];
const TABLE_LOCKING_ENGINES: [&str; 2] = ["MyISAM", "Aria"];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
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

    /// The CREATE TABLE statement, which is empty without a table privilege. `None` if the table is gone.
    ///
    /// MariaDB's catalog views hide constraints from read-only users.
    async fn definition(&self, session: &mut Session) -> Result<Option<String>> {
        let sql = format!("show create table {}", self.quoted());
        match session.conn.query_map(sql.as_str(), texts::<2>).await {
            Err(Error::Server(error)) if error.code == NO_SUCH_TABLE => Ok(None),
            outcome => Ok(Some(if_allowed(outcome)?.into_iter().flatten().map(|[_, definition]| definition).collect())),
        }
    }

    pub fn query(&self, columns: &str, view: &str) -> String {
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
    pub is_nullable: bool,
    pub is_auto_increment: bool,
    pub is_generated: bool,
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
    table_type: String,
    engine: String,
    /// The default of new columns.
    pub collation: String,
    /// The names of the foreign keys that change its rows.
    pub cascades: Vec<String>,
    /// The columns that the source file excludes, which need not exist.
    excluded: Vec<String>,
    pub columns: Vec<Column>,
    pub key: Vec<KeyPart>,
}

impl Table {
    pub async fn load(session: &mut Session, name: &TableName, excluded: &[String]) -> Result<Option<Self>> {
        let query = name.query("table_schema, table_name, table_type, engine, table_collation", "tables");
        let Some([database, table, table_type, engine, collation]) = session.catalog_rows(&query).await?.pop() else { return Ok(None) };
        let name = TableName { database, table };
        let Some(definition) = name.definition(session).await? else { return Ok(None) };
        let (columns, key) = (columns(session, &name, &definition, excluded).await?, key(session, &name).await?);
        // A table that was dropped between these queries seems to have no key.
        if key.is_empty() && session.catalog_rows::<1>(&query).await?.is_empty() {
            return Ok(None);
        }
        let foreign_keys = definition.lines().filter_map(|line| line.split_once(" FOREIGN KEY "));
        let cascading = foreign_keys.filter(|(_, rule)| rule.contains(" CASCADE") || rule.contains(" SET NULL"));
        let cascades = cascading.map(|(constraint, _)| constraint.trim().trim_start_matches("CONSTRAINT ").to_owned()).collect();
        Ok(Some(Self { name, table_type, engine, collation, cascades, excluded: excluded.to_vec(), columns, key }))
    }

    pub fn has_transactions(&self) -> bool {
        TRANSACTIONAL_ENGINES.contains(&self.engine.as_str())
    }

    /// Why its definition does not allow capturing it.
    pub fn obstacle(&self) -> Option<String> {
        let (name, engine) = (self.name.quoted(), self.engine.as_str());
        Some(if self.table_type != "BASE TABLE" {
            format!("{name} has the type {}: capture only ordinary tables", self.table_type)
        } else if self.columns.is_empty() {
            self.unreadable()
        } else if !self.has_transactions() && !TABLE_LOCKING_ENGINES.contains(&engine) {
            format!("the binary log does not describe {engine} tables: run ALTER TABLE {name} ENGINE = InnoDB")
        } else if self.key.is_empty() {
            format!("{name} has no key: add a primary key")
        } else if self.columns.iter().any(|column| column.native_type.contains("/* mariadb-5.3 */")) {
            format!("{name} stores times in the format of MariaDB 5.3: run ALTER TABLE {name} FORCE")
        } else {
            let column = self.unsupported_column()?;
            format!("column '{}' of {name} has the unsupported type {}: exclude it", column.name, column.native_type)
        })
    }

    pub fn unsupported_column(&self) -> Option<&Column> {
        self.columns.iter().find(|column| column.kind == Kind::Unknown && !column.is_excluded)
    }

    pub fn unreadable(&self) -> String {
        format!("the user cannot read {0}: GRANT SELECT ON {0}", self.name.quoted())
    }

    pub async fn estimate_rows(&self, session: &mut Session) -> Result<u64> {
        let [rows] = session.row(&self.name.query("table_rows", "tables")).await?;
        Ok(rows.parse().unwrap_or(0))
    }

    pub fn charsets(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|column| column.charset.as_str())
    }

    /// Whether no value of this column is read.
    pub fn excludes(&self, name: &str) -> bool {
        self.excluded.iter().any(|excluded| excluded == name)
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

async fn columns(session: &mut Session, table: &TableName, definition: &str, excluded: &[String]) -> Result<Vec<Column>> {
    let fields = "column_name, data_type, column_type, numeric_precision, numeric_scale, character_set_name, collation_name,
        coalesce(column_default, 'NULL') <> 'NULL', is_nullable, extra";
    let rows = session.catalog_rows(&format!("{} order by ordinal_position", table.query(fields, "columns"))).await?;
    let column = |[name, data_type, full_type, precision, scale, charset, collation, has_default, nullable, extra]: [String; 10]| Column {
        // MariaDB's JSON is LONGTEXT with a check constraint.
        kind: match data_type == "longtext" && definition.contains(&format!("CHECK (json_valid({}))", identifier(&name))) {
            true => Kind::JsonText,
            false => Kind::of(&data_type, &full_type, precision.parse().unwrap_or(0), scale.parse().unwrap_or(0)),
        },
        native_type: format!("{full_type} {collation}").trim_end().to_owned(),
        is_excluded: excluded.contains(&name),
        is_nullable: nullable == "YES",
        is_generated: extra.contains(" GENERATED") && (extra.contains("VIRTUAL") || extra.contains("STORED")),
        is_auto_increment: extra.contains("auto_increment"),
        backfilled: nullable != "YES" || has_default == "1" || !extra.is_empty(),
        charset,
        name,
    };
    Ok(rows.into_iter().map(column).collect())
}

/// The primary key, or else the first unique index without nullable columns and expressions.
async fn key(session: &mut Session, table: &TableName) -> Result<Vec<KeyPart>> {
    let query =
        table.query("index_name, column_name, nullable, sub_part is null and collation = 'A' and index_type <> 'HASH'", "statistics");
    let parts = session
        .catalog_rows::<4>(&format!("{query} and non_unique = 0 order by index_name <> 'PRIMARY', index_name, seq_in_index"))
        .await?;
    let mut indexes = parts.chunk_by(|[a, ..], [b, ..]| a == b);
    let index = indexes.find(|index| index.iter().all(|[_, column, nullable, _]| !column.is_empty() && nullable != "YES"));
    Ok(index
        .into_iter()
        .flatten()
        .map(|[name, column, _, sorted]| KeyPart { column: column.clone(), is_primary: name == "PRIMARY", is_sorted: sorted == "1" })
        .collect())
}
