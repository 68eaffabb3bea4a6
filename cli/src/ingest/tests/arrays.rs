//! Parquet and Arrow inputs that are read column by column give the rows, rejections and warnings of the JSON path.

use super::columnwise::{Counts, compare_paths};
use super::{codec, seeds, spec};
use arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Date32Array, Decimal128Array, FixedSizeBinaryArray, Float32Array, Float64Array, Int8Array,
    Int32Array, Int64Array, ListArray, RecordBatch, StringArray, TimestampMillisecondArray, TimestampNanosecondArray, UInt64Array,
};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use arrow::ipc::writer::StreamWriter;
use cluster_client::rows::json::WriteMode;
use file_reader::{Input, Numbering, Partition, ReadOptions, Reader, Source};
use parquet::arrow::ArrowWriter;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

const ROWS: usize = 48;

/// Mostly usual values, some nulls, and a few unusual values.
fn values<T: Clone>(rng: &mut StdRng, usual: impl Fn(i64) -> T, unusual: &[T]) -> Vec<Option<T>> {
    let value = |_| match rng.random_range(0..200) {
        0 => unusual.choose(rng).cloned(),
        1..12 => None,
        _ => Some(usual(rng.random_range(-30_000..30_000))),
    };
    (0..ROWS).map(value).collect()
}

fn batch(rng: &mut StdRng) -> RecordBatch {
    let words = ["NA".to_owned(), String::new(), " é ".to_owned(), "x".repeat(9_000)];
    let text = |rng: &mut StdRng| StringArray::from(values(rng, |n| format!("word {}", n % 7), &words));
    let decimal = |rng: &mut StdRng, precision: u8| {
        let units = values(rng, i128::from, &[0, 99_999_999, -100_000_000, 10_i128.pow(15), 10_i128.pow(19)]);
        Decimal128Array::from(units).with_precision_and_scale(precision, 2).unwrap()
    };
    let floats = [0.0, -0.0, 1e300, 5e-324, 1e16, f64::NAN, -f64::NAN, f64::INFINITY, f64::NEG_INFINITY];
    let dictionary = DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8));
    let uuids = values(rng, |n| i128::from(n).to_le_bytes(), &[[0; 16]]);
    let lists = values(rng, |n| vec![Some(n), None], &[Vec::new()]);
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("id", Arc::new(Int64Array::from(values(rng, |n| n, &[i64::MIN, i64::MAX])))),
        ("tiny", Arc::new(Int8Array::from(values(rng, |n| n as i8, &[i8::MIN])))),
        ("int", Arc::new(Int32Array::from(values(rng, |n| n as i32, &[i32::MAX])))),
        ("big", Arc::new(UInt64Array::from(values(rng, i64::unsigned_abs, &[u64::MAX])))),
        ("f", Arc::new(Float64Array::from(values(rng, |n| n as f64 / 7.0, &floats)))),
        ("half", Arc::new(Float32Array::from(values(rng, |n| n as f32 / 10.0, &[f32::NAN])))),
        ("d", Arc::new(decimal(rng, 30))),
        ("wide", Arc::new(decimal(rng, 38))),
        ("ok", Arc::new(BooleanArray::from(values(rng, |n| n > 0, &[true])))),
        ("day", Arc::new(Date32Array::from(values(rng, |n| n as i32, &[0, -719_528, -719_529, 2_932_896, 2_932_897, i32::MAX])))),
        ("at", Arc::new(TimestampMillisecondArray::from(values(rng, |n| n * 1_000_003, &[0, 253_402_300_800_000, i64::MAX])))),
        ("nanos", Arc::new(TimestampNanosecondArray::from(values(rng, |n| n * 7_000, &[1, -1])).with_timezone("+00:00"))),
        ("user", Arc::new(text(rng))),
        ("view", cast(&text(rng), &DataType::Utf8View).unwrap()),
        ("word", cast(&text(rng), &dictionary).unwrap()),
        ("raw", Arc::new(values(rng, |n| n.to_le_bytes().to_vec(), &[Vec::new()]).into_iter().collect::<BinaryArray>())),
        ("uuid", Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(uuids.into_iter(), 16).unwrap())),
        ("list", Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists))),
        ("price", Arc::new(StringArray::from(values(rng, |n| format!("{n}.5"), &["1,5".to_owned(), "007".to_owned(), "NULL".to_owned()])))),
    ];
    let field = |(name, array): &(&str, ArrayRef)| {
        let extension = (*name == "uuid").then(|| ("ARROW:extension:name".to_owned(), "arrow.uuid".to_owned()));
        Field::new(*name, array.data_type().clone(), true).with_metadata(extension.into_iter().collect())
    };
    let schema = Schema::new(columns.iter().map(field).collect::<Vec<_>>());
    RecordBatch::try_new(Arc::new(schema), columns.into_iter().map(|(_, array)| array).collect()).unwrap()
}

/// A file of two batches.
fn file(rng: &mut StdRng) -> Vec<u8> {
    let (batch, mut bytes) = (batch(rng), Vec::new());
    let parts = [batch.slice(0, 30), batch.slice(30, ROWS - 30)];
    if rng.random_bool(0.3) {
        let mut writer = ArrowWriter::try_new(&mut bytes, batch.schema(), None).unwrap();
        parts.iter().for_each(|part| writer.write(part).unwrap());
        writer.close().unwrap();
    } else {
        let mut writer = StreamWriter::try_new(&mut bytes, &batch.schema()).unwrap();
        parts.iter().for_each(|part| writer.write(part).unwrap());
        writer.finish().unwrap();
    }
    bytes
}

fn table(rng: &mut StdRng) -> String {
    let usual = r#"tiny: int64, int: int64, big: int64, half: float64, wide: "decimal(38,2)", ok: bool, nanos: timestamp, view: string,
        word: string, raw: bytes, uuid: uuid, list: "int64[]", price: "decimal(9,1)", shop: int64"#;
    let forms = [
        format!(r#"key: [id: int64], columns: {{{usual}, f: float64, d: "decimal(8,2)", day: date, at: timestamp, user: string}}"#),
        format!("key: [user: string, at: timestamp desc], time_column: at, columns: {{{usual}, id: int64, d: float64, day: timestamp}}"),
        format!(r#"key: ["salt(id, 4)", id: int64, day: date, d: "decimal(30,2)", f: float64], columns: {{{usual}, user: json}}"#),
        r#"key: [n: int64], columns: {id: string, int: "decimal(12,3)", d: "decimal(30,1)", raw: string, big: float64}"#.to_owned(),
    ];
    format!("{{name: a.b, {}}}", forms.choose(rng).unwrap())
}

#[test]
fn arrays_of_every_type_give_the_rows_rejections_and_warnings_of_the_json_path() {
    let mut counts = Counts::default();
    for seed in seeds().step_by(3) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mode = if rng.random_bool(0.2) { WriteMode::Replace } else { WriteMode::Merge };
        let (codec, bytes) = (codec(spec(&table(rng)), mode), file(rng));
        let options = ReadOptions {
            nulls: if rng.random_bool(0.2) { vec!["NA".into(), "NaN".into(), "1970-01-01".into()] } else { Vec::new() },
            time_zone: rng.random_bool(0.2).then(|| "Europe/Berlin".to_owned()),
            round: rng.random_bool(0.5),
            ..ReadOptions::default()
        };
        let open = || {
            let source = Source::open(Input::stream("f", std::io::Cursor::new(bytes.clone())), &options).unwrap();
            let numbering = codec.table().key_part("n").map(|_| Numbering { column: "n".into(), first: 7 });
            Reader::new(source.with_partition(Partition::of_path("in", "shop=5/f").unwrap()), &codec.table().spec, numbering).unwrap()
        };

        compare_paths(&codec, open, seed, &mut counts);
    }
    assert!(counts.columnwise > 500 && counts.rejected > 20, "{counts:?}");
}
