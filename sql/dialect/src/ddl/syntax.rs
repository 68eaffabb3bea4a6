//! The DDL statements that Stele executes.
#![expect(missing_docs, reason = "variants and fields are named after their SQL clauses")]

use common::schema::{ConstraintRule, Generated, SqlType};
use common::value::ValueType;

/// `WITH (key = value, …)`. A key without a value has `true`.
pub type Options = Vec<(String, String)>;

/// The name of an object. That of a schema has no `schema`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub schema: Option<String>,
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Schema,
    Table,
    View,
    MaterializedView,
    Index,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Ddl {
    CreateSchema {
        name: String,
        if_not_exists: bool,
    },
    /// The actions build the table from an empty one.
    CreateTable {
        name: Name,
        if_not_exists: bool,
        actions: Vec<Action>,
        on_commit: OnCommit,
    },
    CreateFromQuery(QueryObject),
    CreateIndex {
        name: Option<String>,
        if_not_exists: bool,
        table: Name,
        columns: Vec<String>,
        is_unique: bool,
    },
    Alter {
        kind: ObjectKind,
        name: Name,
        if_exists: bool,
        actions: Vec<Action>,
    },
    Rename {
        kind: ObjectKind,
        name: Name,
        if_exists: bool,
        schema: Option<String>,
        to: Option<String>,
    },
    ChangeOwner {
        kind: ObjectKind,
        name: Name,
        if_exists: bool,
    },
    Drop {
        kind: ObjectKind,
        names: Vec<Name>,
        if_exists: bool,
        cascade: bool,
        purge: bool,
    },
    Comment {
        kind: ObjectKind,
        name: Name,
        column: Option<String>,
        text: Option<String>,
    },
    Truncate {
        names: Vec<Name>,
        restart_identity: bool,
    },
    Refresh(Name),
    /// Each table, with its listed columns.
    Analyze(Vec<(Name, Vec<String>)>),
    /// `VACUUM`, with the same tables and columns.
    Vacuum(Vec<(Name, Vec<String>)>),
}

/// A view, a materialized view, or the table of `CREATE TABLE AS`.
#[derive(Clone, Debug, PartialEq)]
pub struct QueryObject {
    pub kind: ObjectKind,
    pub name: Name,
    pub or_replace: bool,
    pub if_not_exists: bool,
    pub options: Options,
    /// It gives the columns the names of the statement's column list.
    pub query: String,
    pub with_data: bool,
    pub on_commit: OnCommit,
}

/// What the end of a transaction does to a temporary table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnCommit {
    #[default]
    PreserveRows,
    DeleteRows,
    Drop,
}

/// One change of a table.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    AddColumn {
        column: ColumnDefinition,
        if_not_exists: bool,
    },
    DropColumn {
        name: String,
        if_exists: bool,
        cascade: bool,
    },
    RenameColumn {
        from: String,
        to: String,
    },
    SetDefault {
        column: String,
        default: Option<DefaultValue>,
    },
    SetNotNull {
        column: String,
        not_null: bool,
    },
    SetType {
        column: String,
        ty: ColumnType,
        /// Absent if it only casts the column.
        using: Option<String>,
    },
    DropIdentity(String),
    /// A `CHECK` has no `columns`.
    AddConstraint {
        name: Option<String>,
        columns: Vec<String>,
        rule: ConstraintRule,
        is_enforced: bool,
        /// The zone of a condition, unless it is UTC.
        time_zone: Option<String>,
        /// The column in whose definition it stands.
        of_column: Option<String>,
    },
    DropConstraint {
        name: String,
        if_exists: bool,
    },
    /// The executor replaces it by [`super::like`]. `including` has words such as `defaults`.
    Like {
        table: Name,
        including: Vec<&'static str>,
    },
    /// Each column, and whether it is descending.
    AddPrimaryKey(Vec<(String, bool)>),
    SetOptions(Options),
    ResetOptions(Vec<String>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct ColumnDefinition {
    pub name: String,
    pub ty: ColumnType,
    pub not_null: bool,
    pub default: Option<DefaultValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColumnType {
    pub stored: ValueType,
    pub sql: Option<SqlType>,
    pub max_length: Option<u32>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum DefaultValue {
    /// A constant expression, which the executor replaces by its value.
    Expression(String),
    /// A value in the text form of its type.
    Constant(String),
    Generated(Generated),
    Identity {
        always: bool,
        start: Option<i64>,
    },
    /// `current_date`.
    Today,
}

impl ObjectKind {
    /// Its name in messages.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Schema => "schema",
            Self::Table => "table",
            Self::View => "view",
            Self::MaterializedView => "materialized view",
            Self::Index => "index",
        }
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.schema.iter().try_for_each(|schema| write!(f, "{schema}."))?;
        f.write_str(&self.name)
    }
}

impl Ddl {
    /// The first word of its command tag.
    #[must_use]
    pub fn verb(&self) -> &'static str {
        self.verb_and_kind().0
    }

    fn verb_and_kind(&self) -> (&'static str, Option<ObjectKind>) {
        match self {
            Self::CreateSchema { .. } => ("CREATE", Some(ObjectKind::Schema)),
            Self::CreateTable { .. } => ("CREATE", Some(ObjectKind::Table)),
            Self::CreateFromQuery(object) => ("CREATE", Some(object.kind)),
            Self::CreateIndex { .. } => ("CREATE", Some(ObjectKind::Index)),
            Self::Alter { kind, .. } | Self::Rename { kind, .. } | Self::ChangeOwner { kind, .. } => ("ALTER", Some(*kind)),
            Self::Drop { kind, .. } => ("DROP", Some(*kind)),
            Self::Comment { .. } => ("COMMENT", None),
            Self::Truncate { .. } => ("TRUNCATE", Some(ObjectKind::Table)),
            Self::Refresh(_) => ("REFRESH", Some(ObjectKind::MaterializedView)),
            Self::Analyze(_) => ("ANALYZE", None),
            Self::Vacuum(_) => ("VACUUM", None),
        }
    }

    /// PostgreSQL's command tag, if the statement stores no rows.
    #[must_use]
    pub fn tag(&self) -> String {
        match self.verb_and_kind() {
            (_, Some(ObjectKind::Table)) if matches!(self, Self::CreateFromQuery(_)) => "CREATE TABLE AS".into(),
            (verb, Some(kind)) => format!("{verb} {}", kind.noun().to_uppercase()),
            (verb, None) => verb.into(),
        }
    }

    /// The names of its objects, as written.
    #[must_use]
    pub fn objects(&self) -> String {
        match self {
            Self::CreateSchema { name, .. } => name.clone(),
            Self::CreateTable { name, .. }
            | Self::CreateFromQuery(QueryObject { name, .. })
            | Self::CreateIndex { table: name, .. }
            | Self::Alter { name, .. }
            | Self::Rename { name, .. }
            | Self::ChangeOwner { name, .. }
            | Self::Comment { name, .. }
            | Self::Refresh(name) => name.to_string(),
            Self::Analyze(tables) | Self::Vacuum(tables) => tables.iter().map(|(name, _)| name.to_string()).collect::<Vec<_>>().join(", "),
            Self::Drop { names, .. } | Self::Truncate { names, .. } => names.iter().map(Name::to_string).collect::<Vec<_>>().join(", "),
        }
    }
}
