//! Raw tables: random writes go to the server and to an in-memory model of its rows.

use super::values::{self, ATTRIBUTE, COLUMNS, Generator, type_of};
use crate::support::Http;
use arrow::array::RecordBatch;
use common::value::Value;
use reqwest::Method;
use serde_json::json;
use std::collections::BTreeMap;

/// The non-null values of a row.
pub type Row = BTreeMap<&'static str, Value>;

/// Never null and never deleted. It is the event time, and it keeps a row alive when its other columns are deleted.
const REQUIRED: [&str; 2] = ["at", "s"];

pub struct RawTable {
    pub name: &'static str,
    pub key: Vec<&'static str>,
    pub spec: serde_json::Value,
    /// By id.
    rows: BTreeMap<i64, Row>,
    /// Deleted rows, whose keys may be written again.
    deleted: Vec<Row>,
}

/// An event table with time slices, a table with a random key, and an append-only log.
pub fn tables(random: &mut Generator) -> Vec<RawTable> {
    let mut key = random.some(&["who", "at", "day", "n", "f", "b", "y", "m", "u"], 1, 3);
    key.push("id");
    let compaction = random.pick(&["size_tiered", "leveled"]);
    vec![
        RawTable::new(random, "raw.events", vec!["who", "at", "id"], json!({"time_column": "at"})),
        RawTable::new(random, "raw.keyed", key, json!({"compaction": compaction})),
        RawTable::new(random, "raw.log", vec!["id"], json!({"time_column": "at", "append_only": true})),
    ]
}

impl RawTable {
    pub fn new(random: &mut Generator, name: &'static str, key: Vec<&'static str>, mut spec: serde_json::Value) -> Self {
        spec["name"] = name.into();
        spec["key"] = key.iter().map(|part| json!({*part: format!("{}{}", type_of(part), random.pick(&["", " desc"]))})).collect();
        spec["columns"] = COLUMNS.iter().filter(|(column, _)| !key.contains(column)).map(|(column, ty)| (*column, json!(ty))).collect();
        Self { name, key, spec, rows: BTreeMap::new(), deleted: Vec::new() }
    }

    /// Ingests rows with new ids.
    pub fn insert(&mut self, http: &Http, random: &mut Generator, count: usize) {
        let mut lines = String::new();
        for _ in 0..count {
            let mut row = self.random_key(random);
            row.extend(self.random_cells(random));
            lines += &(object(&row) + "\n");
            self.rows.insert(id_of(&row), row);
        }
        let (status, answer) = http.ingest(self.name, &lines).unwrap();
        assert_eq!(status, 200, "{answer}");
    }

    /// Overwrites, deletes and writes again about `count` rows.
    pub fn mutate(&mut self, http: &Http, random: &mut Generator, count: usize) {
        if self.spec["append_only"] == true {
            return;
        }
        let ids = random.some(&self.rows.keys().copied().collect::<Vec<_>>(), count, count);
        let mut changes = self.restore(random);
        changes.extend(ids.into_iter().map(|id| self.change(random, id)));
        self.post(http, "", &changes);
        let replaced = self.replace(random);
        self.post(http, "?mode=replace", &replaced);
    }

    fn post(&self, http: &Http, query: &str, changes: &[String]) {
        let body = format!("{{\"rows\":[{}]}}", changes.join(","));
        let path = format!("/v1/tables/{}/rows{query}", self.name);
        let (status, answer) = http.request(Method::POST, &path, "application/json", Some(("application/json", body.into()))).unwrap();
        assert_eq!(status, 200, "{answer}");
    }

    /// Gives some rows new cells, in place of all that they have.
    fn replace(&mut self, random: &mut Generator) -> Vec<String> {
        let mut changes = Vec::new();
        for id in random.some(&self.rows.keys().copied().collect::<Vec<_>>(), 1, 3) {
            let mut row = self.key_of(&self.rows[&id]);
            row.extend(self.random_cells(random));
            changes.push(format!("{{\"set\":{}}}", object(&row)));
            self.rows.insert(id, row);
        }
        changes
    }

    /// Writes a range tombstone over one user, if the key starts with the user.
    pub fn delete_range(&mut self, http: &Http, random: &mut Generator) {
        if self.key[0] != "who" {
            return;
        }
        let who = random.pick(&["a", "ab", "b"]);
        assert_eq!(http.delete(&format!("/v1/tables/{}/rows?who={who}", self.name)), 200);
        self.deleted.extend(self.rows.extract_if(.., |_, row| row["who"] == Value::String(who.into())).map(|(_, row)| row));
    }

    /// The rows that the table must have.
    pub fn expected(&self) -> RecordBatch {
        self.seen_as(Some)
    }

    /// Those rows as `view` changes or omits them.
    pub fn seen_as(&self, view: impl FnMut(Row) -> Option<Row>) -> RecordBatch {
        let rows: Vec<Row> = self.rows.values().cloned().filter_map(view).collect();
        let column = |name: &'static str| rows.iter().map(move |row| row.get(name));
        let declared = COLUMNS.iter().map(|(name, ty)| (*name, values::array(*ty, column(name)), true));
        RecordBatch::try_from_iter_with_nullable(declared.chain([("attrs", values::attributes(column(ATTRIBUTE)), true)])).unwrap()
    }

    fn change(&mut self, random: &mut Generator, id: i64) -> String {
        let mut row = self.rows.remove(&id).unwrap();
        let key = object(&self.key_of(&row));
        if random.chance(0.3) {
            self.deleted.push(row);
            return format!("{{\"key\":{key},\"delete\":\"row\"}}");
        }
        let optional: Vec<_> = self.cell_names().filter(|name| !REQUIRED.contains(name)).collect();
        let (cleared, cells) = (random.some(&optional, 1, 4), self.random_cells(random));
        row.retain(|name, _| !cleared.contains(name));
        let cells: Row = cells.into_iter().filter(|(name, _)| *name == "s" || random.chance(0.4)).collect();
        let change = format!("{{\"key\":{key},\"delete\":{},\"set\":{}}}", json!({"columns": cleared}), object(&cells));
        row.extend(cells);
        self.rows.insert(id, row);
        change
    }

    /// Writes some deleted keys again. None of their old cells may come back.
    fn restore(&mut self, random: &mut Generator) -> Vec<String> {
        let restored = self.deleted.split_off(self.deleted.len().saturating_sub(5));
        let write = |old: Row| {
            let mut row = self.key_of(&old);
            row.extend(self.random_cells(random));
            let change = format!("{{\"set\":{}}}", object(&row));
            self.rows.insert(id_of(&row), row);
            change
        };
        restored.into_iter().map(write).collect()
    }

    fn random_key(&self, random: &mut Generator) -> Row {
        random.next_id += 1;
        let part = |name: &&'static str| match (*name, random.value(name)) {
            ("id", _) => (*name, Value::Int64(random.next_id - 1)),
            // A key stores -0 as 0.
            (_, Value::Float64(f)) => (*name, Value::Float64(f + 0.0)),
            (_, value) => (*name, value),
        };
        self.key.iter().map(part).collect()
    }

    fn random_cells(&self, random: &mut Generator) -> Row {
        // `seen` is too rare to get a page of its own in most blocks.
        let share = |name| if name == "seen" { 0.01 } else { 0.8 };
        let cell = |name| (REQUIRED.contains(&name) || random.chance(share(name))).then(|| (name, random.value(name)));
        self.cell_names().filter_map(cell).collect()
    }

    fn cell_names(&self) -> impl Iterator<Item = &'static str> {
        COLUMNS.iter().map(|(name, _)| *name).chain([ATTRIBUTE]).filter(|name| !self.key.contains(name))
    }

    fn key_of(&self, row: &Row) -> Row {
        self.key.iter().map(|part| (*part, row[part].clone())).collect()
    }
}

fn id_of(row: &Row) -> i64 {
    let Value::Int64(id) = row["id"] else { panic!("{row:?} has no id") };
    id
}

fn object(row: &Row) -> String {
    let members: Vec<_> = row.iter().map(|(name, value)| format!("\"{name}\":{}", values::json(value))).collect();
    format!("{{{}}}", members.join(","))
}
