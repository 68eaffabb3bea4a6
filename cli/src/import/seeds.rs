//! Converts dbt seeds into `seeds/*.csv` and `seeds/*.yaml`, with dbt's column types and null values.

use super::draft::{Draft, column_declarations, is_valid_column, properties, row_number_column};
use super::manifest::{Dbt, Node, read_text};
use super::warehouse::Warehouse;
use anyhow::{Context, Result, bail, ensure};
use common::time::Micros;
use common::value::ValueType;
use derived::definition::Seed;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

/// A seed is converted in memory.
const MAX_SEED_BYTES: u64 = 64 << 20;
/// A longer text is not used as a row key.
const MAX_KEY_BYTES: usize = 256;
const DATE_BYTES: usize = "2026-01-01".len();

/// The cells of a CSV file. An empty cell is null.
struct Sheet {
    /// The column names as the file spells them.
    header: Vec<String>,
    rows: Vec<Vec<String>>,
}

/// Converts each seed. One that cannot be read is reported and left out.
pub fn convert(dbt: &Dbt, project_dir: &Path, draft: &mut Draft) -> Result<()> {
    for (id, node) in dbt.of_type("seed") {
        let Some(table) = draft.names.table(id).map(str::to_owned) else { continue };
        let text = locate(dbt, node, project_dir).and_then(|path| read_text(&path, MAX_SEED_BYTES));
        match text.and_then(|text| parse(dbt, node, &text)) {
            Ok(sheet) => add(dbt, (id.as_str(), node), &table, sheet, draft)?,
            Err(e) => draft.report.omit("The seed cannot be read.", &format!("{table} ({}): {e:#}", node.original_file_path)),
        }
    }
    Ok(())
}

/// Finds the file of a seed. The manifest is untrusted, so the file must be a CSV file inside its package, even after following links.
fn locate(dbt: &Dbt, node: &Node, project_dir: &Path) -> Result<PathBuf> {
    let relative = PathBuf::from(node.original_file_path.replace('\\', "/"));
    let package = Path::new(&node.package_name);
    let is_plain = |path: &Path| path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
    ensure!(is_plain(&relative) && is_plain(package) && package.components().count() == 1, "its path leaves the dbt project");
    let installed = project_dir.join("dbt_packages").join(package);
    let is_root = dbt.project_name.as_ref().map_or(!installed.is_dir(), |name| *name == node.package_name);
    let missing = "the file is missing (name the dbt project's folder with --project-dir)";
    let base = if is_root { project_dir.canonicalize() } else { installed.canonicalize() }.context(missing)?;
    let path = base.join(relative).canonicalize().context(missing)?;
    ensure!(path.starts_with(&base), "its path leaves the dbt project");
    ensure!(path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("csv")), "it is not a .csv file");
    Ok(path)
}

fn parse(dbt: &Dbt, node: &Node, text: &str) -> Result<Sheet> {
    let &[delimiter] = node.setting("delimiter").unwrap_or(",").as_bytes() else { bail!("its delimiter is not one ASCII character") };
    let mut reader = csv::ReaderBuilder::new().delimiter(delimiter).flexible(true).from_reader(text.as_bytes());
    let header: Vec<String> = reader.headers()?.iter().map(|name| name.trim().to_owned()).collect();
    ensure!(!header.is_empty(), "the file is empty");
    let mut seen = BTreeSet::new();
    for name in &header {
        ensure!(is_valid_column(name) && seen.insert(stele_column(dbt, node, name)), "the column name '{name}' is invalid or repeated");
    }
    let mut rows = Vec::new();
    for record in reader.records() {
        let mut row: Vec<String> = record?.iter().map(str::to_owned).collect();
        ensure!(row.len() <= header.len(), "row {} has more fields than the header", rows.len() + 1);
        row.resize(header.len(), String::new());
        rows.push(row);
    }
    Ok(Sheet { header, rows })
}

fn stele_column(dbt: &Dbt, node: &Node, name: &str) -> String {
    dbt.warehouse.fold(name, node.config["quote_columns"] != false)
}

fn add(dbt: &Dbt, (id, node): (&str, &Node), table: &str, mut sheet: Sheet, draft: &mut Draft) -> Result<()> {
    let mut columns: Vec<String> = sheet.header.iter().map(|name| stele_column(dbt, node, name)).collect();
    let catalog = dbt.catalog_columns(id);
    let mut types = Vec::new();
    for (at, column) in columns.iter().enumerate() {
        let built = catalog.iter().find(|(name, _)| name == column).map(|(_, ty)| *ty).filter(|ty| !ty.eq_ignore_ascii_case("number"));
        let ty = match built.or(node.config["column_types"][sheet.header[at].as_str()].as_str()) {
            Some(declared) => draft.column_type(table, column, declared),
            None => infer(&sheet.rows.iter().map(|row| row[at].trim()).filter(|cell| !is_null(cell)).collect::<Vec<_>>()),
        };
        let is_time = draft.time_columns(table).contains(column);
        for row in &mut sheet.rows {
            row[at] = if is_time && is_null(row[at].trim()) { String::new() } else { normalize(&row[at], ty, dbt.warehouse) };
        }
        types.push(ty);
    }
    // dbt allows duplicates and nulls in any column, but a Stele seed needs a key.
    let has_key = is_first_column_a_key(&sheet.rows, types[0]);
    if !has_key || !draft.time_columns(table).is_empty() {
        draft.add_column_view(id, table, &columns);
    }
    if !has_key {
        columns.insert(0, row_number_column(&columns));
        types.insert(0, ValueType::Int64);
        for (index, row) in sheet.rows.iter_mut().enumerate() {
            row.insert(0, (index + 1).to_string());
        }
    }
    let mut yaml = properties(dbt, node, table);
    yaml["key"] = json!([columns[0]]);
    // Without `read`, a seed's text is trimmed. The warehouse rounds values to the scale of a decimal column.
    yaml["read"] = json!({"format": "csv", "separator": ",", "escape": "double", "skip": 0, "round": true});
    yaml["columns"] = column_declarations(dbt, node, &columns.iter().zip(types.into_iter().map(Some)).collect::<Vec<_>>());
    let (csv_path, yaml_path) = (format!("seeds/{table}.csv"), format!("seeds/{table}.yaml"));
    let csv: String = std::iter::once(&columns).chain(&sheet.rows).map(|row| csv_line(row)).collect();
    draft.add_yaml(yaml_path.clone(), &yaml)?;
    if let Err(problem) = Seed::parse(&csv_path, &csv, Some((yaml_path.as_str(), draft.files[&yaml_path].as_str()))) {
        draft.report.omit("Stele rejects the seed as it is written. Correct the value or the type.", &problem.to_string());
    }
    if node.has_hooks() {
        draft.report.omit("Pre-hooks and post-hooks are not run.", table);
    }
    draft.files.insert(csv_path, csv);
    draft.report.count("seeds");
    Ok(())
}

fn is_null(cell: &str) -> bool {
    cell.is_empty() || cell.eq_ignore_ascii_case("null")
}

/// The type that dbt infers for these non-null values. A column without values is an integer.
fn infer(cells: &[&str]) -> ValueType {
    let is_time = |cell: &str| cell.len() >= DATE_BYTES && cell.as_bytes()[4] == b'-' && Micros::parse(cell).is_ok();
    if cells.iter().all(|cell| cell.parse::<i64>().is_ok()) {
        ValueType::Int64
    } else if cells.iter().all(|cell| cell.parse::<f64>().is_ok_and(f64::is_finite)) {
        ValueType::Float64
    } else if cells.iter().all(|cell| cell.len() == DATE_BYTES && is_time(cell)) {
        ValueType::Date
    } else if cells.iter().all(|cell| is_time(cell)) {
        ValueType::Timestamp
    } else if cells.iter().all(|cell| cell.eq_ignore_ascii_case("true") || cell.eq_ignore_ascii_case("false")) {
        ValueType::Bool
    } else {
        ValueType::String
    }
}

/// A cell in the form that Stele reads for its type.
fn normalize(cell: &str, ty: ValueType, warehouse: Warehouse) -> String {
    let trimmed = cell.trim();
    let normalized = match ty {
        // dbt-duckdb copies the file into the table, so the word `null` stays text.
        ValueType::String if warehouse == Warehouse::DuckDb => cell,
        _ if is_null(trimmed) => "",
        ValueType::String => cell,
        ValueType::Int64 => {
            let whole = trimmed.split_once('.').filter(|(_, fraction)| fraction.bytes().all(|digit| digit == b'0'));
            let number = whole.map_or(trimmed, |(whole, _)| whole).parse::<i64>();
            return number.map_or_else(|_| trimmed.to_owned(), |number| number.to_string());
        }
        ValueType::Bool => match trimmed.to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" | "1" => "true",
            "false" | "f" | "no" | "n" | "0" => "false",
            _ => trimmed,
        },
        ValueType::Date if matches!(trimmed.as_bytes().get(DATE_BYTES), Some(b' ' | b'T')) => &trimmed[..DATE_BYTES],
        _ => trimmed,
    };
    normalized.to_owned()
}

fn is_first_column_a_key(rows: &[Vec<String>], ty: ValueType) -> bool {
    let mut seen = BTreeSet::new();
    matches!(ty, ValueType::Int64 | ValueType::String | ValueType::Date)
        && rows.iter().all(|row| (1..=MAX_KEY_BYTES).contains(&row[0].trim().len()) && seen.insert(row[0].trim()))
}

/// One CSV record. Text with outer spaces is quoted, to keep them.
fn csv_line(cells: &[String]) -> String {
    let needs_quotes = |cell: &str| cell.contains([',', '"', '\n', '\r']) || cell.trim() != cell;
    let fields: Vec<String> =
        cells.iter().map(|cell| if needs_quotes(cell) { format!("\"{}\"", cell.replace('"', "\"\"")) } else { cell.clone() }).collect();
    fields.join(",") + "\n"
}
