//! A seeded property test: random rows, written in random forms, are read back as they were.

use super::support::{Trickle, table};
use crate::{Input, Next, ReadOptions, Reader, Source};
use chrono::{DateTime, FixedOffset};
use common::time::Micros;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use std::io::Cursor;

const NAMES: [&str; 5] = ["id", "name", "amount", "at", "ok"];
const PIECES: [&str; 12] = ["a", "Zoë", " ", ",", ";", "\t", "\"", "\n", "\\", "{", "😀", "NA"];

#[derive(Debug, PartialEq)]
struct Row {
    id: i64,
    name: Option<String>,
    cents: i64,
    seconds: i64,
    ok: bool,
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).unwrap()
}

fn random_rows(rng: &mut StdRng) -> Vec<Row> {
    let count: i64 = rng.random_range(1..12);
    let mut rows = Vec::new();
    for id in 0..count {
        let pieces: usize = rng.random_range(0..5);
        let name: String = (0..pieces).map(|_| pick(rng, &PIECES)).collect();
        // The last row is on 15 January, which settles the date order.
        let seconds = if id + 1 == count { 1_768_467_600 } else { rng.random_range(1_000_000_000..1_800_000_000) };
        let (name, cents) = (rng.random_bool(0.8).then_some(name), rng.random_range(-99_999_999..99_999_999));
        rows.push(Row { id, name, cents, seconds, ok: rng.random() });
    }
    rows
}

/// The cells of each row, in conventions that are random but the same for all rows.
fn spell(rows: &[Row], rng: &mut StdRng) -> Vec<[Option<String>; 5]> {
    let (decimal, thousands) = pick(rng, &[(".", ""), (".", ","), (",", ""), (",", "."), (",", " ")]);
    let time = pick(rng, &["%+", "%F %T %z", "%s", "%s000", "%d/%m/%Y %T %:z", "%-m/%-d/%Y %I:%M:%S %p %z", "%d %b %Y %T %z"]);
    let (booleans, id_suffix) = (pick(rng, &[["false", "true"], ["F", "T"], ["no", "yes"], ["0", "1"]]), pick(rng, &["", " ", "e0"]));
    let zone = FixedOffset::east_opt(pick(rng, &[0, 3_600, -19_800])).unwrap();
    let cells = |row: &Row| {
        let (sign, whole, cents) = (if row.cents < 0 { "-" } else { "" }, row.cents.abs() / 100, row.cents.abs() % 100);
        let whole = if whole < 1_000 { whole.to_string() } else { format!("{}{thousands}{:03}", whole / 1_000, whole % 1_000) };
        [
            Some(format!("{}{id_suffix}", row.id)),
            row.name.clone(),
            Some(format!("{sign}{whole}{decimal}{cents:02}")),
            Some(DateTime::from_timestamp(row.seconds, 0).unwrap().with_timezone(&zone).format(time).to_string()),
            Some(booleans[usize::from(row.ok)].to_owned()),
        ]
    };
    rows.iter().map(cells).collect()
}

fn write(cells: &[[Option<String>; 5]], rng: &mut StdRng) -> String {
    if rng.random_bool(0.3) {
        let object = |row: &[Option<String>; 5]| {
            Value::Object(NAMES.iter().zip(row).map(|(name, cell)| ((*name).to_owned(), json!(cell))).collect())
        };
        let objects: Vec<Value> = cells.iter().map(object).collect();
        return match pick(rng, &[0, 1, 2]) {
            0 => objects.iter().map(|object| format!("{object}\n")).collect(),
            1 => objects.iter().map(|object| format!("{object:#}")).collect(),
            _ => format!("{:#}", Value::Array(objects)),
        };
    }
    let (separator, ending) = (pick(rng, &[",", ";", "\t", "|"]), pick(rng, &["\n", "\r\n", "\r"]));
    let field = |cell: &Option<String>| match cell {
        Some(text) if text.is_empty() || text.contains(['"', '\n']) || text.contains(separator) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        _ => cell.clone().unwrap_or_default(),
    };
    let header = if rng.random() { NAMES.join(separator) } else { NAMES.join(separator).to_uppercase() };
    let mut lines: Vec<String> = pick(rng, &[None, Some("Monthly report")]).map(str::to_owned).into_iter().chain([header]).collect();
    for row in cells {
        lines.push(row.iter().map(field).collect::<Vec<_>>().join(separator));
        lines.extend(rng.random_bool(0.1).then(|| separator.repeat(4)));
    }
    lines.join(ending) + pick(rng, &["", ending])
}

fn read(bytes: Vec<u8>, chunk: usize) -> Result<Vec<Row>, String> {
    let spec = table(json!({"name": "string", "amount": "decimal(12,2)", "at": "timestamp", "ok": "bool"}));
    let source = Source::open(Input::stream("f", Trickle(Cursor::new(bytes), chunk)), &ReadOptions::default()).map_err(|e| e.message)?;
    let (mut reader, mut rows) = (Reader::new(source, &spec, None).map_err(|e| e.message)?, Vec::new());
    loop {
        let mut line = Vec::new();
        match reader.read(&mut line).map_err(|e| e.message)? {
            Next::End => return Ok(rows),
            Next::Bad(position, why) => return Err(format!("{position}: {why}")),
            Next::Row(_) => {}
        }
        let row: Value = serde_json::from_slice(&line).unwrap();
        rows.push(Row {
            id: row["id"].as_i64().unwrap(),
            name: row["name"].as_str().map(str::to_owned),
            cents: (row["amount"].as_f64().unwrap() * 100.0).round() as i64,
            seconds: Micros::parse(row["at"].as_str().unwrap())?.0 / 1_000_000,
            ok: row["ok"].as_bool().unwrap(),
        });
    }
}

#[test]
fn random_rows_in_random_forms_are_read_back() {
    let seeds = if std::env::var_os("STELE_TEST_LONG").is_some() { 50_000 } else { 300 };
    for seed in 0..seeds {
        let mut rng = StdRng::seed_from_u64(seed);
        let rows = random_rows(&mut rng);
        let text = write(&spell(&rows, &mut rng), &mut rng);
        let bytes = match pick(&mut rng, &[0, 1, 2]) {
            0 => text.clone().into_bytes(),
            1 => format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => zstd::encode_all(text.as_bytes(), 1).unwrap(),
        };
        assert_eq!(read(bytes, pick(&mut rng, &[1, 7, 4_096])), Ok(rows), "seed {seed}: {text:?}");
    }
}
