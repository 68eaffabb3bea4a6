//! Compact batches pass through an Arrow IPC stream unchanged, and are smaller there.

use super::*;
use arrow::array::{BooleanArray, Decimal64Array, DictionaryArray, StringArray};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use proptest::prelude::*;

/// The batch as a client decodes it, and the bytes of the stream.
fn sent(schema: &Schema, batch: &RecordBatch) -> (RecordBatch, usize) {
    let compact = compact_schema(schema);
    let mut writer = StreamWriter::try_new(Vec::new(), &compact).unwrap();
    writer.write(&encode(&compact, batch).unwrap()).unwrap();
    let bytes = writer.into_inner().unwrap();
    let received = StreamReader::try_new(bytes.as_slice(), None).unwrap().next().unwrap().unwrap();
    (decode(&original_schema(&received.schema()).unwrap(), &received).unwrap().0, bytes.len())
}

fn batch_of(columns: Vec<ArrayRef>) -> RecordBatch {
    RecordBatch::try_from_iter_with_nullable(columns.into_iter().enumerate().map(|(at, column)| (format!("c{at}"), column, true))).unwrap()
}

/// Values around one base, at distances on both sides of the limit of each width.
fn numbers() -> impl Strategy<Value = Vec<Option<i64>>> {
    let bases = prop::sample::select(vec![0, 2_450_816, i64::MIN, i64::MAX]);
    (bases, prop::sample::select(vec![0_u32, 7, 15, 31, 62])).prop_flat_map(|(base, bits)| {
        let limit = 1_i64 << bits;
        let distance = prop::sample::select(vec![0, 0, 1, limit - 1, limit, -limit, -limit - 1]);
        prop::collection::vec(prop::option::weighted(0.8, distance.prop_map(move |distance: i64| distance.wrapping_add(base))), 0..70)
    })
}

proptest! {
    #[test]
    fn every_type_comes_back(numbers in numbers(), skipped in 0_usize..10) {
        let each = || numbers.iter().copied();
        let batch = batch_of(vec![
            Arc::new(each().collect::<Int64Array>()),
            Arc::new(each().collect::<TimestampMicrosecondArray>()),
            Arc::new(each().map(|n| n.map(|n| n as i32)).collect::<Date32Array>()),
            Arc::new(each().map(|n| n.map(|n| i128::from(n) * 3)).collect::<Decimal128Array>()),
            Arc::new(each().map(|n| n.map(|n| n as f64 / 100.0)).collect::<Float64Array>()),
            Arc::new(each().map(|n| n.map(|n| f64::from_bits(n.cast_unsigned()))).collect::<Float64Array>()),
            Arc::new(each().map(|n| n.map(|n| n % 2 == 0)).collect::<BooleanArray>()),
            Arc::new(each().map(|n| n.map(|n| n.to_string())).collect::<StringArray>()),
            Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(each().map(|n| n.map(|n| vec![Some(n), None])))),
        ]);
        let skipped = skipped.min(numbers.len());
        let batch = batch.slice(skipped, numbers.len() - skipped);
        prop_assert_eq!(sent(&batch.schema(), &batch).0, batch);
    }
}

#[test]
fn special_floats_keep_their_bits() {
    for float in [-0.0, f64::NAN, f64::INFINITY, f64::MIN_POSITIVE, 0.1 + 0.2, 1e300, -19.99] {
        let batch = batch_of(vec![Arc::new(Float64Array::from(vec![1.25, float]))]);
        assert_eq!(sent(&batch.schema(), &batch).0.column(0).as_primitive::<Float64Type>().value(1).to_bits(), float.to_bits());
    }
}

#[test]
fn dictionaries_and_small_numbers_take_few_bytes_and_arrive_in_the_types_of_the_schema() {
    let each = || (0..8000_u32).map(|row| (row % 10 != 3).then_some(row % 3));
    let entries = ["DELIVER IN PERSON", "COLLECT COD", "NONE"];
    let units = || each().map(|n| n.map(|n| 1_000_000_000 + i64::from(n)));
    let floats: ArrayRef = Arc::new(each().map(|n| n.map(|n| f64::from(n) / 100.0)).collect::<Float64Array>());
    let stored = batch_of(vec![
        Arc::new(DictionaryArray::new(each().collect::<UInt32Array>(), Arc::new(StringArray::from(entries.to_vec())))),
        Arc::new(units().collect::<Decimal64Array>().with_data_type(DataType::Decimal64(15, 2))),
        floats.clone(),
    ]);
    let expected = batch_of(vec![
        Arc::new(each().map(|code| code.map(|code| entries[code as usize])).collect::<StringArray>()),
        Arc::new(units().map(|n| n.map(i128::from)).collect::<Decimal128Array>().with_data_type(DataType::Decimal128(15, 2))),
        floats,
    ]);
    let (received, bytes) = sent(&expected.schema(), &stored);
    assert_eq!(received, expected);
    assert!(bytes < 8000 * 4, "{bytes} bytes");
}

#[test]
fn rows_without_columns_are_counted() {
    let options = RecordBatchOptions::new().with_row_count(Some(7));
    let counted = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options).unwrap();
    assert_eq!(sent(&Schema::empty(), &counted).0.num_rows(), 7);
    assert_eq!(original_schema(&Schema::empty()), None);
}

#[test]
fn a_truncated_batch_is_an_error() {
    let batch = batch_of(vec![Arc::new(Int64Array::from(vec![Some(1), None, Some(300)]))]);
    let compact = encode(&compact_schema(&batch.schema()), &batch).unwrap();
    let packed = compact.column(0).as_binary::<i32>().value(0);
    for length in 0..packed.len() {
        let columns: Vec<ArrayRef> = vec![Arc::new(BinaryArray::from_vec(vec![&packed[..length]])), compact.column(1).clone()];
        assert!(decode(&batch.schema(), &RecordBatch::try_new(compact.schema(), columns).unwrap()).is_err(), "{length} bytes");
    }
}
