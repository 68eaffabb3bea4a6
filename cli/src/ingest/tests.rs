//! Packed and columnar rows are exactly the rows that the JSON path stores, with the same rejections and warnings.

mod arrays;
mod columnwise;

use super::check::Checked;
use super::{Batches, FileSource, Limits, Next, Summary, Upload, inputs, upload};
use crate::client::Client;
use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Redirect;
use axum::routing::{any, post};
use cluster_client::rows::json::{EncodedRows, JsonRows, LoadEncoder, RowEncoder, WriteMode};
use common::ids::TableId;
use common::row::columnar::ColumnarRows;
use common::row::packed::{PackedBuilder, PackedRows};
use common::row::sink::RowSink;
use common::row::{Mutation, RowMutation};
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use common::value::ValueType;
use file_reader::{DecimalMark, Escape, Format, Input, Numbering, ReadOptions, Reader, Source};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::json;
use std::sync::Arc;

/// The fields of the generated inputs, each with its unusual values, which `|` separates.
const FIELDS: [(&str, &str); 13] = [
    ("id", "007|-0|+1|1.0|1e3|9223372036854775807|9223372036854775808| 5|1,000|NA|x||-"),
    ("user", "NA|null| a |é|a\"b|a\\b|a\nb|"),
    (
        "at",
        "2026-01-31|2026-02-30 00:00:00|2026-01-31T24:00:00Z|2026-01-31T10:00|2026-01-31 10:00:00.1234567|2026-01-31T10:00:00+02:00|1767225600",
    ),
    ("n", "-5|00|1.|.5|-|123456789012345678|1234567890123456789|(3)|NULL"),
    ("f", "-0|-0.0|1e300|1e999|NaN|inf|9007199254740993|0.30000000000000004|-0.000000000000000000|9007199254740993.0000|1,5|1.234|1..2"),
    ("d", "999999.99|1000000|0.001|1.500|-0.00|1e2|2,5|12."),
    ("day", "0000-01-01|9999-12-31|2026-13-01|2026-1-2|13/01/2026|01/02/2026|20260131|2026-01-31T00:00:00"),
    ("ok", "TRUE|yes|0|maybe"),
    ("text", "\\N|N/A|  |\t|{\"a\":1}|😀"),
    ("doc", "{ \"a\": [1, 2] }|[1|null|text|1.50"),
    ("list", "{1,2}|[1,null]|[x]|[]"),
    ("extra", "007|1e5|true|null|a\"b"),
    ("a \"b\"", "1|x"),
];
const COLUMNS: &str = r#"n: int64, f: float64, d: "decimal(8,2)", day: date, ok: bool, text: string, doc: json, list: "int64[]""#;

fn spec(text: &str) -> TableSpec {
    derived::definition::yaml::read("test.yaml", text).unwrap()
}

fn codec(spec: TableSpec, mode: WriteMode) -> Arc<JsonRows> {
    Arc::new(JsonRows::new(Arc::new(Table::create(TableId(1), TableKind::Raw, spec).unwrap())).with_mode(mode).unwrap())
}

fn table(rng: &mut StdRng) -> Arc<JsonRows> {
    let forms = [
        format!("key: [id: int64], columns: {{{COLUMNS}, user: string, at: timestamp}}"),
        format!("key: [user: string, at: timestamp desc, id: int64], time_column: at, columns: {{{COLUMNS}}}"),
        format!("key: [\"salt(user, 4)\", user: string, id: int64], columns: {{at: timestamp, {COLUMNS}}}"),
        "key: [id: int64, day: date, f: float64], time_column: day".to_owned(),
        format!("key: [id: int64], columns: {{{COLUMNS}, who: string}}, from: {{who: user}}"),
        format!("key: [id: int64], columns: {{{COLUMNS}, inner: int64}}, from: {{inner: doc.a}}"),
        format!("key: [id: int64], undeclared: none, columns: {{{COLUMNS}, user: string, at: timestamp}}"),
    ];
    let mode = if rng.random_bool(0.3) { WriteMode::Replace } else { WriteMode::Merge };
    codec(spec(&format!("{{name: a.b, {}}}", forms.choose(rng).unwrap())), mode)
}

/// A value of the field, mostly in its usual form.
fn value(rng: &mut StdRng, (name, unusual): (&str, &str)) -> String {
    if rng.random_bool(0.06) {
        return (*unusual.split('|').collect::<Vec<_>>().choose(rng).unwrap()).to_owned();
    }
    let (number, small) = (rng.random_range(-99_999..99_999_i64), rng.random_range(1..13_u32));
    let day = format!("{}-{small:02}-{:02}", rng.random_range(1960..2030), rng.random_range(1..29));
    match name {
        "id" | "n" => number.to_string(),
        "f" | "d" => format!("{number}.{small}"),
        "at" => format!(
            "{day}{}{small:02}:59:07{}",
            ["T", " "].choose(rng).unwrap(),
            ["", "Z", ".5", ".000123Z", "+00", ".25+00:00"].choose(rng).unwrap()
        ),
        "day" => day,
        "ok" => (small > 6).to_string(),
        "doc" => format!("{{\"a\":{number}}}"),
        "list" => format!("[{number},{small}]"),
        "extra" | "a \"b\"" if small > 3 => String::new(),
        _ => format!("word {number}"),
    }
}

fn csv_field(rng: &mut StdRng, text: &str) -> String {
    if text.contains([',', '"', '\n']) || rng.random_bool(0.05) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.to_owned() }
}

fn csv(rng: &mut StdRng, has_id: bool) -> String {
    let mut fields = FIELDS[usize::from(!has_id)..].to_vec();
    fields.shuffle(rng);
    let mut lines = vec![fields.iter().map(|(name, _)| csv_field(rng, name)).collect::<Vec<_>>().join(",")];
    for _ in 0..20 {
        let values: Vec<String> = fields.iter().map(|field| value(rng, *field)).collect();
        lines.push(values.iter().map(|text| csv_field(rng, text)).collect::<Vec<_>>().join(","));
    }
    lines.join("\n")
}

/// An object whose members are sometimes missing, null, repeated, out of order or of another type.
fn object(rng: &mut StdRng) -> String {
    let mut members = Vec::new();
    for field in FIELDS {
        let text = value(rng, field);
        let is_json = serde_json::from_str::<&serde_json::value::RawValue>(&text).is_ok();
        let json = match rng.random_range(0..100) {
            0..2 => "null".to_owned(),
            2..4 => json!(text).to_string(),
            _ if is_json => text,
            _ if text.is_empty() => continue,
            _ => json!(text).to_string(),
        };
        let copies = if rng.random_bool(0.02) { rng.random_range(0..3) } else { 1 };
        members.extend(std::iter::repeat_n(format!("{}: {json}", json!(field.0)), copies));
    }
    if rng.random_bool(0.3) {
        members.shuffle(rng);
    }
    format!("{{{}}}", members.join(","))
}

fn options(rng: &mut StdRng, format: Format) -> ReadOptions {
    let is_csv = format == Format::Csv;
    ReadOptions {
        format: Some(format),
        separator: is_csv.then_some(','),
        escape: is_csv.then_some(Escape::Double),
        skip: is_csv.then_some(0),
        nulls: if rng.random_bool(0.3) { vec!["NA".into(), "-5".into(), "true".into()] } else { Vec::new() },
        trim: rng.random_bool(0.3),
        round: rng.random_bool(0.3),
        decimal: rng.random_bool(0.1).then_some(DecimalMark::Comma),
        time_zone: rng.random_bool(0.2).then(|| "Europe/Berlin".to_owned()),
        ..ReadOptions::default()
    }
}

/// The mutation with its sets in the order in which they are stored.
fn sorted(mut row: RowMutation) -> RowMutation {
    row.mutations.sort_by_key(|mutation| match mutation {
        Mutation::Set { family, qualifier, .. } => Some((*family, qualifier.clone())),
        _ => None,
    });
    row
}

/// Checks what the gateway makes of `rows`, as they are and as NDJSON.
fn assert_stored(codec: &JsonRows, rows: &PackedRows, expected: &[RowMutation], seed: u64) {
    let received = PackedRows::decode(&rows.encode()).unwrap();
    codec.verify(&received).unwrap();
    assert_eq!(received.mutations(), expected, "seed {seed}");
    let resent: Vec<_> = codec.to_ndjson(rows).unwrap().lines().map(|line| sorted(codec.read(line).unwrap())).collect();
    assert_eq!(resent, expected, "seed {seed}");
}

/// The rows that the gateway makes of a batch, after its checks.
fn received(codec: &JsonRows, rows: EncodedRows) -> PackedRows {
    match rows {
        EncodedRows::Packed(rows) => rows,
        EncodedRows::Columnar(rows) => {
            let rows = ColumnarRows::decode(rows.encoded()).unwrap();
            codec.verify_columnar(&rows).unwrap();
            rows.to_packed(&codec.table().key_schema())
        }
    }
}

fn encoder(codec: &Arc<JsonRows>, is_columnar: bool) -> LoadEncoder {
    let mut encoder = LoadEncoder::new(codec.clone());
    if is_columnar {
        encoder.enable_columns();
    }
    encoder
}

fn seeds() -> std::ops::Range<u64> {
    0..if std::env::var("STELE_TEST_LONG").is_ok_and(|value| value == "1") { 5_000 } else { 120 }
}

/// An encoder that counts the rows that it takes field by field.
struct Counting(LoadEncoder, usize);

impl RowSink for Counting {
    fn field(&mut self, name: &str, ty: Option<ValueType>) -> Option<usize> {
        self.0.field(name, ty)
    }

    fn begin_row(&mut self) {
        self.0.begin_row();
    }

    fn put_cell(&mut self, field: usize, cell: &[u8]) -> bool {
        self.0.put_cell(field, cell)
    }

    fn put_json(&mut self, field: usize, json: &str) -> bool {
        self.0.put_json(field, json)
    }

    fn end_row(&mut self) -> bool {
        let is_added = self.0.end_row();
        self.1 += usize::from(is_added);
        is_added
    }

    fn push_object(&mut self, json: &str) -> Result<(), String> {
        self.0.push_object(json)
    }
}

#[test]
fn files_give_the_rows_rejections_and_warnings_of_the_json_path() {
    let (mut direct, mut rejected) = (0, 0);
    for seed in seeds() {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (codec, is_csv, is_numbered) = (table(rng), rng.random_bool(0.8), rng.random_bool(0.2));
        let text = if is_csv { csv(rng, !is_numbered) } else { (0..20).map(|_| object(rng) + "\n").collect() };
        let options = options(rng, if is_csv { Format::Csv } else { Format::Ndjson });
        let open = || {
            let source = Source::open(Input::stream("f", std::io::Cursor::new(text.clone())), &options).unwrap();
            Reader::new(source, &codec.table().spec, is_numbered.then(|| Numbering { column: "id".into(), first: 7 })).unwrap()
        };
        let (mut slow, mut fast, mut sink) = (open(), open(), Counting(encoder(&codec, seed % 3 > 0), 0));
        let mut expected = Vec::new();
        loop {
            let mut line = Vec::new();
            let mut next = slow.read(&mut line).unwrap();
            if let Next::Row(position) = next {
                match codec.read(str::from_utf8(&line).unwrap()) {
                    Ok(row) => expected.push(sorted(row)),
                    Err(e) => next = Next::Bad(position, e.message),
                }
            }
            assert_eq!(fast.read_into(&mut sink).unwrap(), next, "seed {seed}");
            assert_eq!(fast.take_warnings(), slow.take_warnings(), "seed {seed}");
            rejected += usize::from(matches!(next, Next::Bad(..)));
            if next == Next::End || rng.random_bool(0.1) {
                assert_stored(&codec, &received(&codec, sink.0.take().unwrap()), &std::mem::take(&mut expected), seed);
            }
            if next == Next::End {
                break;
            }
        }
        direct += sink.1;
    }
    assert!(direct > 300 && rejected > 100, "{direct} rows skipped JSON, and {rejected} were rejected");
}

#[test]
fn json_lines_are_encoded_as_the_json_codec_reads_them() {
    let mut taken = 0;
    for seed in seeds() {
        let rng = &mut StdRng::seed_from_u64(seed);
        let codec = table(rng);
        let (mut encoder, mut expected) = (RowEncoder::new(codec.clone()), Vec::new());
        for line in (0..20).map(|at| object(rng) + if at == 0 { " x" } else { "" }) {
            if encoder.try_object(&line) {
                expected.push(sorted(codec.read(&line).unwrap_or_else(|e| panic!("seed {seed}: {line}: {e}"))));
            }
        }
        taken += expected.len();
        assert_stored(&codec, &encoder.take(), &expected, seed);
    }
    assert!(taken > 300, "{taken}");
}

#[test]
fn rows_with_too_many_columns_continue_as_packed_rows() {
    let codec = codec(spec("{name: a.b, key: [id: int64]}"), WriteMode::Merge);
    // The first count makes the rows sparse, and the second exceeds the columns of a batch.
    for count in [100, 1_100] {
        let mut encoder = encoder(&codec, true);
        for _ in 0..2 {
            let lines: Vec<String> = (0..count).map(|id| format!("{{\"id\": {id}, \"a{id}\": 1}}")).collect();
            lines.iter().for_each(|line| encoder.push_object(line).unwrap());
            let EncodedRows::Packed(rows) = encoder.take().unwrap() else { panic!("{count} sparse rows are columnar") };
            assert_stored(&codec, &rows, &lines.iter().map(|line| codec.read(line).unwrap()).collect::<Vec<_>>(), 0);
        }
    }
}

#[test]
fn rows_that_do_not_fit_the_schema_are_refused() {
    let table = r#"{name: a.b, key: ["salt(id, 4)", id: int64, at: timestamp], time_column: at, columns: {n: int64}}"#;
    let codec = codec(spec(table), WriteMode::Merge);
    let good = codec.read(r#"{"id": 1, "at": "2026-01-31", "n": 2}"#).unwrap();
    let verify = |row: &RowMutation| {
        let mut builder = PackedBuilder::default();
        builder.push(row).unwrap();
        codec.verify(&builder.finish()).map_err(|e| e.message)
    };
    verify(&good).unwrap();
    let Mutation::Set { family, qualifier, timestamp, value } = good.mutations[0].clone() else { panic!("no set") };
    let set = |qualifier: &[u8], timestamp: Option<Micros>, value: &[u8]| RowMutation {
        key: good.key.clone(),
        mutations: vec![Mutation::Set { family, qualifier: qualifier.to_vec().into(), timestamp, value: value.to_vec().into() }],
    };
    let mut other_bucket = good.key.to_vec();
    other_bucket[7] ^= 1;
    let cases = [
        (RowMutation { key: other_bucket.into(), ..good.clone() }, "invalid key"),
        (RowMutation { key: good.key.slice(1..), ..good.clone() }, "invalid key"),
        (set(&qualifier, None, &value), "timestamp"),
        (set(&qualifier, timestamp, b"short"), "invalid value"),
        (set(b"\0\0\0\0\x09", timestamp, &value), "is unknown"),
        (set(b"\x01n", timestamp, b"1"), "is unknown"),
    ];
    for (row, says) in cases {
        assert!(verify(&row).unwrap_err().contains(says), "{row:?}");
        // Columnar rows have no timestamps, so they cannot have a wrong one.
        if let Some(rows) = ColumnarRows::of_mutations(codec.table(), std::slice::from_ref(&row)) {
            assert!(codec.verify_columnar(&rows).unwrap_err().message.contains(says), "{row:?}");
        }
    }
}

/// One row is invalid, and one overwrites another.
async fn load_four_rows(client: &Client) -> Summary {
    let (dir, table) = (tempfile::tempdir().unwrap(), spec("{name: a.b, key: [id: int64], columns: {name: string}}"));
    let path = dir.path().join("a.csv");
    std::fs::write(&path, "id,name\n1,ann\n2,bob\nx,bad\n1,eve\n").unwrap();
    let files = tokio::task::block_in_place(|| inputs::resolve(&[path])).unwrap();
    let (source, codec) = (FileSource::open(files, &table, ReadOptions::default(), None).unwrap(), codec(table, WriteMode::Merge));
    let source = Box::new(Checked::new(source, codec.clone(), true));
    let batches = Batches::start_with(source, Limits { rows: 2, load_bytes: 1 << 20, ..Limits::default() }, Some(encoder(&codec, true)));
    let job = Upload { table: "a.b".into(), parallel: 1, ..Upload::default() };
    upload(client, &job, batches, |_| Ok(())).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_were_packed_for_another_schema_are_sent_again_as_ndjson() {
    let bodies = Arc::new(Mutex::new(String::new()));
    let seen = bodies.clone();
    let ingest = move |body: String| {
        seen.lock().push_str(&body);
        std::future::ready(Json(json!({"rows": body.lines().count(), "failed": 0})))
    };
    let gateway = axum::Router::new()
        .route("/v1/tables/{table}/ingest/packed", post(|_: bytes::Bytes| std::future::ready(StatusCode::CONFLICT)))
        .route("/v1/tables/{table}/ingest", post(ingest))
        .route("/v1/tables/{table}/ingests/{ingest}", any(|| std::future::ready(StatusCode::NO_CONTENT)));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let server = tokio::spawn(async move { axum::serve(listener, gateway).await });
    let summary = load_four_rows(&client).await;
    assert_eq!((summary.stored, summary.failed, summary.overwritten), (3, 1, 1));
    assert_eq!(*bodies.lock(), "{\"id\":1,\"name\":\"ann\"}\n{\"id\":2,\"name\":\"bob\"}\n{\"id\":1,\"name\":\"eve\"}\n");
    server.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_declares_its_length_and_follows_a_redirect() {
    let store = |headers: HeaderMap, body: bytes::Bytes| {
        assert_eq!(headers["content-length"], body.len().to_string());
        let batches = ColumnarRows::decode_all(&body).unwrap();
        std::future::ready(Json(batches.iter().map(|batch| json!({"rows": batch.rows(), "failed": 0})).collect::<Vec<_>>()))
    };
    for route in [post(store), post(|_: bytes::Bytes| std::future::ready(Redirect::temporary("/moved")))] {
        let gateway = axum::Router::new()
            .route("/v1/tables/{table}/ingest/packed", route)
            .route("/moved", post(store))
            .route("/v1/tables/{table}/ingests/{ingest}", any(|| std::future::ready(StatusCode::NO_CONTENT)));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let server = tokio::spawn(async move { axum::serve(listener, gateway).await });
        assert_eq!(load_four_rows(&client).await.stored, 3);
        server.abort();
    }
}
