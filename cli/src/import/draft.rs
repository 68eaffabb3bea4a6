//! The Stele project in memory, while it is converted.

use super::manifest::{Dbt, Node};
use super::names::Names;
use super::report::Report;
use super::sql::{self, Dialect, Query};
use super::tokens::quote;
use super::warehouse::{Warehouse, is_time_of_day};
use anyhow::Result;
use common::limits::MAX_TABLE_NAME_BYTES;
use common::value::ValueType;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The schedule of tables whose SQL reads the current time.
const CLOCK_SCHEDULE: &str = "every 1d";

/// A derived table or a view.
#[derive(Debug)]
pub struct Definition {
    pub name: String,
    /// The keys of its YAML file, except for `sql`. Always an object.
    pub yaml: Value,
    pub query: Query,
}

impl Definition {
    /// Whether it stores no rows.
    pub fn is_view(&self) -> bool {
        self.yaml["kind"] == "view"
    }
}

/// The files, definitions and notes so far.
#[derive(Debug)]
pub struct Draft {
    pub names: Names,
    pub report: Report,
    /// File contents by relative path. Paths are built only from valid table names.
    pub files: BTreeMap<String, String>,
    /// By the id of the dbt node.
    pub definitions: BTreeMap<String, Definition>,
    /// The time of day columns of each table, by the table's name. They are stored as text.
    time_columns: BTreeMap<String, Vec<String>>,
    dialect: Dialect,
}

impl Draft {
    /// An empty project in which all nodes have names.
    pub fn new(dbt: &Dbt, float_division: bool) -> Self {
        let (names, mut report) = (Names::of(dbt), Report::default());
        for (id, node) in &dbt.nodes {
            let original = format!("{}.{}", node.schema.as_deref().unwrap_or("main"), node.identifier());
            if let Some(table) = names.table(id).filter(|table| !table.eq_ignore_ascii_case(&original)) {
                report.change("Renamed, because the name is invalid or taken in Stele.", &format!("{original} -> {table}"));
            }
        }
        if dbt.warehouse == Warehouse::Other {
            report.warn("The adapter is unknown: check integer division, null ordering and the case of identifiers.", "all models");
        }
        let dialect = Dialect { warehouse: dbt.warehouse, float_division };
        Self { names, report, files: BTreeMap::new(), definitions: BTreeMap::new(), time_columns: BTreeMap::new(), dialect }
    }

    /// Rewrites the SQL of a node. If that fails, the node is reported as left out.
    pub fn rewrite(&mut self, subject: &str, node: &Node, code: &str) -> Option<Query> {
        let query = sql::rewrite(code, node, &self.names, self.dialect);
        query.inspect_err(|e| self.report.omit(&format!("The SQL cannot be read: {e}."), subject)).ok()
    }

    /// Adds a YAML file.
    pub fn add_yaml(&mut self, path: String, yaml: &Value) -> Result<()> {
        self.files.insert(path, derived::definition::yaml::write(yaml)?);
        Ok(())
    }

    /// Makes models read `table` through a view of these columns. A table lists its key first, which would change `select *`.
    pub fn add_column_view(&mut self, id: &str, table: &str, columns: &[String]) {
        let times = self.time_columns(table);
        let list: Vec<String> = columns.iter().map(|name| if times.contains(name) { cast(name, "time") } else { quote(name) }).collect();
        self.add_view(id, table, &list.join(", "));
    }

    /// Makes models read `table` through a view with this select list. `id` is the view's key in `definitions`.
    pub fn add_view(&mut self, id: &str, table: &str, select_list: &str) {
        let name = self.names.allocate_view(table);
        let query = Query { sql: format!("select {select_list}\nfrom {}", sql::table_sql(table)), ..Query::default() };
        let yaml = json!({"name": name, "kind": "view", "description": format!("The columns of {table}, as dbt has them.")});
        self.report.change("Models read these tables through a view that keeps dbt's columns and their order.", table);
        self.definitions.insert(id.into(), Definition { name, yaml, query });
    }

    /// Notes that `table` stores a time of day as text.
    pub fn add_time_column(&mut self, table: &str, column: &str) {
        let note = "A time of day is stored as text. Models read it as a time, through the view NAME_columns.";
        self.report.change(note, &format!("{table}.{column}"));
        self.time_columns.entry(table.into()).or_default().push(column.into());
    }

    /// The columns in which `table` stores a time of day as text.
    pub fn time_columns(&self, table: &str) -> &[String] {
        self.time_columns.get(table).map(Vec::as_slice).unwrap_or_default()
    }

    /// The Stele type of a column. An unknown type becomes `string`, with a warning.
    pub fn column_type(&mut self, table: &str, column: &str, warehouse_type: &str) -> ValueType {
        if is_time_of_day(warehouse_type) {
            self.add_time_column(table, column);
            return ValueType::String;
        }
        self.dialect.warehouse.value_type(warehouse_type).unwrap_or_else(|| {
            self.report.warn("Declared as string, because Stele lacks the type.", &format!("{table}.{column} ({warehouse_type})"));
            ValueType::String
        })
    }

    /// Adds the YAML and SQL files of all definitions, and reports what their SQL contains.
    pub fn write_definitions(&mut self) -> Result<()> {
        let clock_readers = self.clock_readers();
        for (id, mut definition) in std::mem::take(&mut self.definitions) {
            if clock_readers.contains(&id) && definition.yaml["meaning"] == "per_window" {
                self.report.warn("The SQL reads the current time, which is the end of each batch in Stele.", &definition.name);
            } else if clock_readers.contains(&id) && !definition.is_view() {
                definition.yaml["schedule"] = CLOCK_SCHEDULE.into();
                let note =
                    format!("The SQL reads the current time, which is the scheduled time in Stele. The schedule is `{CLOCK_SCHEDULE}`.");
                self.report.warn(&note, &definition.name);
            }
            self.report_findings(&definition);
            let path = format!("derived/{}", definition.name.replace('.', "/"));
            definition.yaml["sql"] = format!("{}.sql", path.rsplit('/').next().unwrap_or_default()).into();
            self.add_yaml(format!("{path}.yaml"), &definition.yaml)?;
            self.files.insert(format!("{path}.sql"), sql::template(&definition.query.sql) + "\n");
        }
        Ok(())
    }

    /// The definitions that read the current time, directly or through views.
    fn clock_readers(&self) -> BTreeSet<String> {
        let mut pending: Vec<&String> = self.definitions.iter().filter(|(_, found)| found.query.uses_clock).map(|(id, _)| id).collect();
        let mut readers = BTreeSet::new();
        while let Some(id) = pending.pop() {
            if readers.insert(id.clone()) && self.definitions.get(id).is_some_and(Definition::is_view) {
                pending.extend(self.definitions.iter().filter(|(_, reader)| reader.query.reads.contains(id)).map(|(id, _)| id));
            }
        }
        readers
    }

    /// The ids of all nodes that the given ones read, directly or not, and those ids themselves.
    pub fn upstream(&self, mut pending: Vec<String>) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        while let Some(id) = pending.pop() {
            if found.insert(id.clone()) {
                pending.extend(self.definitions.get(&id).into_iter().flat_map(|definition| definition.query.reads.iter().cloned()));
            }
        }
        found
    }

    fn report_findings(&mut self, definition: &Definition) {
        let (Definition { name, query, .. }, warehouse) = (definition, self.dialect.warehouse);
        if query.divides && warehouse.has_fractional_division() {
            let note = "Integer division: 5 / 2 is 2 in Stele and 2.5 in the source warehouse. Cast an operand, or use --float-division.";
            self.report.warn(note, name);
        }
        if warehouse.sorts_nulls_low() && query.words.contains("order") {
            self.report.warn("Null ordering: ascending sorts put nulls last in Stele, and first in the source warehouse.", name);
        }
        if query.added_nulls_last {
            self.report.change("Null ordering: `nulls last` is added to descending sorts, as in the source warehouse.", name);
        }
        if query.folded_case {
            self.report.warn("Case of identifiers: quoted names are changed to lower case, and so are output columns.", name);
        }
        for relation in &query.unknown_relations {
            let note = "The SQL reads a relation that the manifest lacks. Create the table, and write its name as dataset.name.";
            self.report.omit(note, &format!("{name} reads {relation}"));
        }
        for column in query.words.iter().filter(|word| !is_valid_column(word)) {
            self.report.omit("Stele rejects this name for an output column. Rename it in the SQL.", &format!("{name}: {column}"));
        }
    }
}

/// A select item that casts a column and keeps its name.
pub fn cast(column: &str, ty: &str) -> String {
    format!("cast({0} as {ty}) as {0}", quote(column))
}

/// Whether a table can have a column of this name.
pub fn is_valid_column(name: &str) -> bool {
    !name.is_empty() && name.len() <= MAX_TABLE_NAME_BYTES && !name.contains(['\0', '"'])
}

/// A name for a row number that none of these columns has.
pub fn row_number_column(columns: &[String]) -> String {
    let mut name = "row_number".to_owned();
    while columns.contains(&name) {
        name.push('_');
    }
    name
}

/// The keys that all kinds of tables share: name, description, owner and tags.
pub fn properties(dbt: &Dbt, node: &Node, name: &str) -> Value {
    let mut yaml = json!({"name": name});
    if let Some(description) = node.description.as_deref().map(str::trim).filter(|text| !text.is_empty()) {
        yaml["description"] = description.into();
    }
    if let Some(owner) = dbt.owner(node) {
        yaml["owner"] = owner.into();
    }
    if !node.tags.is_empty() {
        yaml["tags"] = json!(node.tags);
    }
    yaml
}

/// The descriptions of a node's columns, by their Stele names.
pub fn column_descriptions<'a>(dbt: &Dbt, node: &'a Node) -> Vec<(String, &'a str)> {
    let mut found = Vec::new();
    for (name, column) in &node.columns {
        if let Some(description) = column["description"].as_str().map(str::trim).filter(|text| !text.is_empty()) {
            let is_quoted = column["quote"] == true || name.starts_with('"');
            found.push((dbt.warehouse.fold(name.trim_matches(['"', '`']), is_quoted), description));
        }
    }
    found
}

/// The `columns` of a seed or a source. A column without a type is a key part, which is listed only to describe it.
pub fn column_declarations(dbt: &Dbt, node: &Node, columns: &[(&String, Option<ValueType>)]) -> Value {
    let descriptions = column_descriptions(dbt, node);
    let mut declarations = Map::new();
    for &(name, ty) in columns {
        let description = descriptions.iter().find(|(column, _)| column.eq_ignore_ascii_case(name)).map(|(_, text)| *text);
        let declaration = match (ty.map(|ty| ty.to_string()), description) {
            (Some(ty), Some(description)) => json!({"type": ty, "description": description}),
            (Some(ty), None) => json!(ty),
            (None, Some(description)) => json!({"description": description}),
            (None, None) => continue,
        };
        declarations.insert(name.clone(), declaration);
    }
    Value::Object(declarations)
}
