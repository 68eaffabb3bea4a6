//! Seeds: lookup tables stored in the project as `seeds/*.csv`. An optional YAML file of the same name declares keys and types.
//!
//! `sheet` reads the records and infers their types as `stele ingest --create` does.

mod sheet;

use super::file_ending::{CSV, strip_ending};
use super::problem::Problem;
use super::serde_helpers::{self, ColumnDeclaration};
use super::source::notes;
use super::yaml;
use bytes::Bytes;
use common::schema::{ColumnSpec, DATA_FAMILY, KeyPartSpec, Table, TableKind, TableSpec};
use common::value::ValueType;
use file_reader::{Escape, ReadOptions};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};
use sheet::{Sheet, key_part};
use std::collections::HashMap;

/// The dataset of a seed whose files name none.
const DEFAULT_DATASET: &str = "seeds";

/// The optional properties of a seed: a lookup table loaded from the CSV file of the same name.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "Seed")]
pub struct SeedFile {
    /// The table's name, as `dataset.name`. Default: `seeds.NAME` for `NAME.csv`, and `DATASET.NAME` for `DATASET.NAME.csv`.
    name: Option<String>,
    /// A description of the table, for documentation.
    description: Option<String>,
    /// The person or team responsible for the table. `--select owner:NAME` matches it.
    owner: Option<String>,
    /// Labels for the table. `--select tag:NAME` matches them.
    #[serde(default)]
    tags: Vec<String>,
    /// The columns of the row key, which must be unique and not empty. Default: the first column.
    #[serde(default)]
    key: Vec<String>,
    /// Column types and properties, as `{code: string}` or `{code: {type: string, description: …, tags: […]}}`. Types that are
    /// not declared are inferred from the values.
    #[serde(default, deserialize_with = "serde_helpers::seed_columns")]
    #[schemars(schema_with = "serde_helpers::columns_schema")]
    columns: Vec<ColumnDeclaration>,
    /// Options of the file reader, such as `{separator: ";", nulls: [NA]}`. With them, even as `{}`, the file is read as `stele ingest`
    /// reads it. Default: unquoted values are trimmed, and empty text is null.
    read: Option<ReadOptions>,
}

/// A lookup table of the project.
#[derive(Clone, Debug, PartialEq)]
pub struct Seed {
    /// Its CSV file, relative to the project.
    pub file: String,
    /// The table.
    pub spec: TableSpec,
    /// For people: who answers for it.
    pub owner: Option<String>,
    /// For people: labels.
    pub tags: Vec<String>,
    /// Its rows as JSON objects, as they are written to the table; an empty cell is left out.
    pub rows: Vec<Map<String, Value>>,
    /// Readings of the file that its author may not expect.
    pub warnings: Vec<String>,
}

impl Seed {
    /// Whether a table can hold its rows: it has the same key and columns, and no definition makes it.
    #[must_use]
    pub fn fits(&self, table: &Table) -> bool {
        table.kind == TableKind::Raw && table.spec.key == self.spec.key && table.spec.columns == self.spec.columns
    }

    /// Reads a CSV file with a heading, and the YAML file beside it.
    ///
    /// # Errors
    /// What is wrong, with its line.
    pub fn parse(file: &str, text: &str, beside: Option<(&str, &str)>) -> Result<Self, Problem> {
        let declaration: SeedFile = beside.map(|(path, text)| yaml::read(path, text)).transpose()?.unwrap_or_default();
        let said = |key: &str, message: String| match beside {
            Some((path, text)) => Problem::at_key(path, text, key, message),
            None => Problem::in_file(file, message),
        };
        let cells = Cells::read(file, text, declaration.read.as_ref(), &declaration.columns)?;
        let sheet = &cells.sheet;
        for name in declaration.columns.iter().map(|c| &c.name).chain(&declaration.key) {
            if !sheet.columns.contains(name) {
                let key = if declaration.key.contains(name) { "key" } else { "columns" };
                return Err(said(key, format!("{key}: '{file}' has no column '{name}': it has {}", sheet.columns.join(", "))));
            }
        }
        let key = if declaration.key.is_empty() { vec![sheet.columns[0].clone()] } else { declaration.key.clone() };
        let name = declaration.name.clone().unwrap_or_else(|| default_name(file));
        let mut warnings = sheet.warnings.clone();
        let types = cells.types(&declaration.columns, &key);
        let spec = spec(name, &declaration, &sheet.columns, &key, &types);
        spec.check().map_err(|e| said("name", warnings.iter().fold(e.message, |message, warning| format!("{message}; {warning}"))))?;
        let rows = cells.typed(&types, &mut warnings)?;
        check_keys(file, &spec.key, &rows)?;
        let rows = rows.into_iter().map(|(_, row)| row).collect();
        Ok(Self { file: file.into(), spec, owner: declaration.owner, tags: declaration.tags, rows, warnings })
    }
}

/// `seeds/countries.csv`: `seeds.countries`; `seeds/core.countries.csv`: `core.countries`.
fn default_name(file: &str) -> String {
    let name = file.rsplit('/').next().unwrap_or(file);
    let stem = strip_ending(name, CSV).unwrap_or(name);
    if stem.contains('.') { stem.to_owned() } else { format!("{DEFAULT_DATASET}.{stem}") }
}

fn spec(name: String, declaration: &SeedFile, columns: &[String], key: &[String], types: &[ValueType]) -> TableSpec {
    let ty = |name: &String| columns.iter().position(|c| c == name).map_or(ValueType::String, |at| types[at]);
    let part = |name: &String| key_part(name, ty(name));
    let column = |name: &String| ColumnSpec { name: name.clone(), ty: ty(name), family: DATA_FAMILY.into(), qualifier: None };
    TableSpec {
        description: declaration.description.clone(),
        key: key.iter().map(part).collect(),
        columns: columns.iter().filter(|c| !key.contains(c)).map(column).collect(),
        notes: notes(&declaration.columns),
        undeclared: Some("none".into()),
        ..TableSpec::named(name)
    }
}

/// Values by column name.
type Row = Map<String, Value>;

/// A seed's records as text, before they have types.
struct Cells<'a> {
    sheet: Sheet<'a>,
    /// Whether it is comma-separated and has no `read` options. Empty text is then null.
    is_default: bool,
    records: Vec<Row>,
}

impl<'a> Cells<'a> {
    /// Without `options`, a separator or a title is only detected if the text is not RFC 4180 CSV with a full header.
    fn read(file: &'a str, text: &str, options: Option<&ReadOptions>, declared: &[ColumnDeclaration]) -> Result<Self, Problem> {
        let read = |options: ReadOptions, is_default: bool| {
            let sheet = Sheet::open(file, text, options, declared)?;
            let (found, _) = sheet.read(&vec![ValueType::String; sheet.columns.len()])?;
            let records = found.into_iter().map(|(line, record)| record.map_err(|why| at_line(file, line, format!("invalid CSV: {why}"))));
            Ok(Self { sheet, is_default, records: records.collect::<Result<_, Problem>>()? })
        };
        if let Some(options) = options {
            return read(options.clone(), false);
        }
        let commas = ReadOptions { separator: Some(','), trim_unquoted: true, ..ReadOptions::default() };
        let standard = || read(ReadOptions { escape: Some(Escape::Double), skip: Some(0), ..commas.clone() }, true);
        let detected = || read(ReadOptions::default(), false);
        let header = text.lines().next().unwrap_or_default().trim_end();
        if !header.contains(',') && header.contains([';', '\t', '|']) {
            detected()
        } else if header.ends_with(',') {
            read(commas.clone(), true).or_else(|_| standard())
        } else {
            standard().or_else(|problem| detected().map_err(|_| problem))
        }
    }

    /// The declared type of each column, or else the inferred one.
    fn types(&self, declared: &[ColumnDeclaration], key: &[String]) -> Vec<ValueType> {
        let of = |(name, inferred): (&String, &ValueType)| {
            let inferred = if key.contains(name) && !inferred.can_be_key() { ValueType::String } else { *inferred };
            declared.iter().find(|c| c.name == *name).and_then(|c| c.ty).unwrap_or(inferred)
        };
        self.sheet.columns.iter().zip(&self.sheet.inferred).map(of).collect()
    }

    /// Each record's line and values.
    fn typed(&self, types: &[ValueType], warnings: &mut Vec<String>) -> Result<Vec<(usize, Row)>, Problem> {
        // The file reader would refuse to round a long integer to a float.
        let is_float = |name: &str, ty: ValueType| {
            let mut cells = self.records.iter().map(|record| cell(record, name)).filter(|text| !text.is_empty());
            ty == ValueType::Float64 && self.is_default && cells.all(|text| text.parse().is_ok_and(f64::is_finite))
        };
        let read_as = self.sheet.columns.iter().zip(types).map(|(name, ty)| if is_float(name, *ty) { ValueType::String } else { *ty });
        let (records, notes) = self.sheet.read(&Vec::from_iter(read_as))?;
        warnings.extend(notes);
        let mut rows = Vec::with_capacity(records.len());
        for (line, record) in records {
            let mut record = record.map_err(|why| at_line(self.sheet.file, line, why))?;
            let entry = |(name, ty): (&String, &ValueType)| {
                let value = match record.remove(name)? {
                    Value::String(text) if self.is_default && text.is_empty() => return None,
                    Value::String(text) if *ty == ValueType::Float64 => {
                        text.trim().parse().map_or_else(|_| text.clone().into(), |float: f64| float.into())
                    }
                    Value::Number(number) if *ty == ValueType::Float64 => number.as_f64().into(),
                    value => value,
                };
                Some((name.clone(), value))
            };
            rows.push((line, self.sheet.columns.iter().zip(types).filter_map(entry).collect()));
        }
        Ok(rows)
    }
}

/// A field's text. It is empty for null.
fn cell<'r>(record: &'r Row, name: &str) -> &'r str {
    record.get(name).and_then(Value::as_str).map_or("", str::trim)
}

/// Checks that every row has a key of its own. Keys are compared as stored, so `01` equals `1` in an `int64`.
fn check_keys(file: &str, key: &[KeyPartSpec], rows: &[(usize, Row)]) -> Result<(), Problem> {
    let mut lines = HashMap::new();
    for (line, row) in rows {
        let stored = |part: &KeyPartSpec| -> Result<Bytes, Problem> {
            let empty = || format!("column '{}' is part of the key and empty: declare another key in the seed's YAML file", part.name);
            let value = row.get(&part.name).ok_or_else(|| at_line(file, *line, empty()))?;
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            Ok(common::value::Value::parse(part.ty, &text).map_or_else(|_| Bytes::from(text.clone()), |typed| typed.to_cell()))
        };
        if let Some(other) = lines.insert(key.iter().map(stored).collect::<Result<Vec<_>, Problem>>()?, *line) {
            let parts: Vec<_> = key.iter().map(|part| format!("{}: {}", part.name, part.ty)).collect();
            let remedy = "remove one, or declare a longer key or another type in the seed's YAML file";
            return Err(at_line(file, *line, format!("the key ({}) duplicates that of line {other}: {remedy}", parts.join(", "))));
        }
    }
    Ok(())
}

fn at_line(file: &str, line: usize, message: String) -> Problem {
    Problem { file: file.into(), line, column: 0, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CSV: &str =
        "code,name,population,since,zip,share\nde,Germany,83000000,1990-10-03,01234,0.5\nfr,\"France, R.\",,1958-10-04,75001,1\n";

    #[test]
    fn types_are_the_narrowest_that_fit_and_the_first_column_is_the_key() {
        let seed = Seed::parse("seeds/countries.csv", CSV, None).unwrap();
        assert_eq!(seed.spec.name, "seeds.countries");
        assert_eq!((seed.spec.key[0].name.as_str(), seed.spec.key.len()), ("code", 1));
        let types: Vec<_> = seed.spec.columns.iter().map(|c| c.ty.name()).collect();
        assert_eq!(types, ["string", "int64", "date", "string", "float64"]);
        assert_eq!(
            serde_json::to_string(&seed.rows[1]).unwrap(),
            r#"{"code":"fr","name":"France, R.","since":"1958-10-04","zip":"75001","share":1.0}"#
        );
    }

    #[test]
    fn codes_with_dashes_are_no_times() {
        let seed = Seed::parse("seeds/parts.csv", "code,part\na,12-10-31\nb,1-2-3\n", None).unwrap();
        assert_eq!((seed.spec.columns[0].ty, &seed.rows[0]["part"]), (ValueType::String, &Value::from("12-10-31")));
    }

    #[test]
    fn a_file_beside_says_name_key_and_types() {
        let yaml =
            "name: core.countries\nowner: geo\nkey: [code, since]\ncolumns: {population: float64, name: {type: string, tags: [public]}}\n";
        let seed = Seed::parse("seeds/c.csv", CSV, Some(("seeds/c.yaml", yaml))).unwrap();
        assert_eq!((seed.spec.name.as_str(), seed.spec.key.len(), seed.owner.as_deref()), ("core.countries", 2, Some("geo")));
        assert_eq!(seed.spec.notes["name"].tags, ["public"]);
        assert_eq!(seed.rows[0]["population"], 83_000_000.0);
        assert_eq!(Seed::parse("seeds/core.x.csv", CSV, None).unwrap().spec.name, "core.x");
    }

    #[test]
    fn codes_and_quoted_spaces_are_kept_and_other_forms_are_typed_as_by_ingest() {
        let csv = "id,tel,icd,mark,flag,n,day\n1,+15550100,008.45,\", \",t,9.5,01/02/2026\n2,+15550101,250.00,x ,f,NA,\"\"\n";
        let seed = Seed::parse("seeds/c.csv", csv, Some(("seeds/c.yaml", "columns: {mark: string}"))).unwrap();
        let expected = serde_json::json!([
            {"id": 1, "tel": "+15550100", "icd": "008.45", "mark": ", ", "flag": true, "n": 9.5, "day": "01/02/2026"},
            {"id": 2, "tel": "+15550101", "icd": "250.00", "mark": "x", "flag": false},
        ]);
        assert_eq!(serde_json::json!(seed.rows), expected);
        assert!(seed.warnings[0].contains("date_order"), "{:?}", seed.warnings);
    }

    #[test]
    fn a_separator_and_a_title_are_detected() {
        let rows = |csv: &str| Seed::parse("seeds/c.csv", csv, None).unwrap().rows;
        for csv in ["a;b;c\n1;x;2\n", "a\tb\tc\n1\tx\t2\n", "Title,,\na,b,c\n1,x,2\n", "Title\n\na,b,c\n1,x,2\n"] {
            assert_eq!(rows(csv), rows("a,b,c\n1,x,2\n"), "{csv}");
        }
    }

    #[test]
    fn read_options_and_declared_types_use_the_reader() {
        let rows = |csv: &str, yaml: &str| {
            serde_json::to_string(&Seed::parse("seeds/c.csv", csv, Some(("seeds/c.yaml", yaml))).unwrap().rows).unwrap()
        };
        assert_eq!(rows("id;n;t\n1;NA;\"\"\n2;7;x\n", "read: {nulls: [NA]}"), r#"[{"id":1,"t":""},{"id":2,"n":7,"t":"x"}]"#);
        assert_eq!(rows("id,f\n1,89490200001234567891\n", "columns: {f: float64}"), r#"[{"id":1,"f":8.949020000123457e+19}]"#);
        let exact = rows("id,n,p\n1,3.0,12345678901234567890.12\n", "columns: {n: int64, p: 'decimal(22,2)'}");
        assert_eq!(exact, r#"[{"id":1,"n":3,"p":"12345678901234567890.12"}]"#);
    }

    #[test]
    fn what_is_wrong_with_a_seed_is_told_with_its_line() {
        let beside = |yaml: &'static str| Some(("seeds/c.yaml", yaml));
        for (csv, yaml, place, says) in [
            ("a,b\n1,2\n1,3\n", None, "seeds/c.csv:3: ", "line 2"),
            ("a,b\n,3\n", None, "seeds/c.csv:2: ", "empty"),
            ("a,b\n1\n", None, "seeds/c.csv:2: ", "1 fields where the header has 2"),
            ("a,b\r\n1,2\r\n3\r\n", None, "seeds/c.csv:3: ", "invalid CSV"),
            ("a,b\r\n1,2\r\n1,3\r\n", None, "seeds/c.csv:3: ", "line 2"),
            ("a,b\n1,\"x\n2,y\n", None, "seeds/c.csv:2: ", "quote"),
            ("a,b\n1.1,x\n1.10,y\n", None, "seeds/c.csv:3: ", "(a: float64) duplicates"),
            ("a,a\n", None, "seeds/c.csv:1: ", "twice"),
            ("", None, "seeds/c.csv:1: ", "empty"),
            ("a,b\n1,x\n", beside("columns: {b: int64}"), "seeds/c.csv:2: ", "'x' is not an int64"),
            ("a,b\n1,x\n", beside("columns: {c: int64}"), "seeds/c.yaml:1:1: ", "no column 'c'"),
            ("a,b\n1,x\n", beside("\nkeys: [a]"), "seeds/c.yaml:2:1: ", "did you mean 'key'"),
        ] {
            let e = Seed::parse("seeds/c.csv", csv, yaml).unwrap_err().to_string();
            assert!(e.starts_with(place) && e.contains(says), "{e}");
        }
    }
}
