use crate::ids::{FamilyId, TableId};
use crate::row::columnar::{CellColumn, ColumnarRows, Form, LoadSize, NewColumn};
use crate::row::{Mutation, RowMutation};
use crate::schema::{Table, TableKind, TableSpec};
use crate::time::{Micros, TimeRange};
use crate::value::Value;
use bytes::Bytes;
use proptest::prelude::*;

fn table() -> Table {
    let spec =
        serde_json::json!({"name": "a.b", "key": [{"id": "string"}], "columns": {"n": "int64", "d": "decimal(38,2)", "s": "string"}});
    Table::create(TableId(1), TableKind::Raw, serde_json::from_value::<TableSpec>(spec).unwrap()).unwrap()
}

/// A row that sets or clears each of the three columns.
fn row(table: &Table, key: &str, values: [Option<Vec<u8>>; 3]) -> RowMutation {
    let (mut clears, mut sets) = (Vec::new(), Vec::new());
    for (name, value) in ["n", "d", "s"].into_iter().zip(values) {
        let column = table.column(name).unwrap();
        let (family, qualifier) = (column.family, column.stored());
        match value {
            Some(value) => sets.push((qualifier.clone(), Mutation::Set { family, qualifier, timestamp: None, value: value.into() })),
            None => clears.push((qualifier.clone(), Mutation::DeleteColumn { family, qualifier, timestamps: TimeRange::ALL })),
        }
    }
    clears.sort_by(|a, b| a.0.cmp(&b.0));
    sets.sort_by(|a, b| a.0.cmp(&b.0));
    RowMutation { key: Bytes::copy_from_slice(key.as_bytes()), mutations: clears.into_iter().chain(sets).map(|(_, m)| m).collect() }
}

fn sample() -> ColumnarRows {
    let (mut keys, mut words, mut texts) = (CellColumn::default(), CellColumn::new(Form::Words), CellColumn::default());
    keys.push(b"k");
    keys.push(b"l");
    words.push(&300_i64.to_be_bytes());
    words.push(&302_i64.to_be_bytes());
    texts.push_null();
    texts.push(b"xy");
    let (a, b) = ((FamilyId(1), Bytes::from_static(b"a")), (FamilyId(1), Bytes::from_static(b"b")));
    let columns = vec![NewColumn { name: &b, cells: &texts, clears: true }, NewColumn { name: &a, cells: &words, clears: false }];
    ColumnarRows::encode(&keys, columns, false).unwrap()
}

#[test]
fn a_batch_has_its_golden_bytes() {
    let golden: [&[u8]; 4] = [
        b"\x01\x00\x02\0\0\0\x02\0\0\0",
        b"\0\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0\x01\x01\x02kl",
        b"\x01\0\0\0\x01\0\0\0a\x00\x2c\x01\0\0\0\0\0\0\x01\x00\x02",
        b"\x01\0\0\0\x01\0\0\0b\x0e\x02\0\0\0\0\0\0\0\0\x01\x00\x02xy",
    ];
    assert_eq!(sample().encoded()[..], golden.concat()[..]);
    let twice = Bytes::from(golden.concat().repeat(2));
    assert_eq!(LoadSize::of(&ColumnarRows::decode_all(&twice).unwrap()), LoadSize { batches: 2, bytes: twice.len(), rows: 4, slots: 12 });
}

#[test]
fn mutations_without_a_columnar_form_are_refused() {
    let table = table();
    let (full, partly) = (row(&table, "a", [Some(vec![0; 8]), None, None]), row(&table, "b", [None, None, Some(vec![1])]));
    assert!(ColumnarRows::of_mutations(&table, &[full.clone(), partly.clone()]).is_some());
    let changed = |change: fn(&mut Vec<Mutation>)| {
        let mut other = partly.clone();
        change(&mut other.mutations);
        ColumnarRows::of_mutations(&table, &[full.clone(), other]).is_none()
    };
    assert!(changed(|list| list.insert(0, Mutation::DeleteRow)));
    assert!(changed(|list| list.push(list[2].clone())), "a column is named twice");
    assert!(changed(|list| list.truncate(2)), "a row sets no cell");
    assert!(changed(|list| drop(list.drain(..2))), "a row keeps a column that another row clears");
    assert!(changed(|list| {
        if let Mutation::Set { timestamp, .. } = &mut list[2] {
            *timestamp = Some(Micros(5));
        }
    }));
}

proptest! {
    #[test]
    fn rows_keep_their_cells_in_every_width_and_form(
        values in prop::collection::vec((any::<Option<i64>>(), any::<Option<i128>>(), "[a-z]{0,3}"), 1..20),
        shift in 0_u32..64,
    ) {
        let table = table();
        let make = |(at, (n, d, s)): (usize, &(Option<i64>, Option<i128>, String))| {
            let (n, d) = (n.map(|n| (n >> shift).to_be_bytes().to_vec()), d.map(|d| Value::decimal_cell(d >> (2 * shift)).to_vec()));
            row(&table, &format!("k{at}"), [n, d, Some(s.clone().into_bytes())])
        };
        let rows: Vec<RowMutation> = values.iter().enumerate().map(make).collect();
        let (batch, keys) = (ColumnarRows::of_mutations(&table, &rows).unwrap(), table.key_schema());
        let all = |batch: &ColumnarRows| (0..batch.rows()).map(|at| batch.mutation(at, &keys)).collect::<Vec<_>>();
        prop_assert_eq!(&all(&batch), &rows);
        let even: Vec<u32> = (0..rows.len() as u32).step_by(2).collect();
        prop_assert_eq!(all(&batch.select(&even).unwrap()), rows.iter().step_by(2).cloned().collect::<Vec<_>>());
        let mut sets = rows;
        sets.iter_mut().for_each(|row| row.mutations.retain(|mutation| matches!(mutation, Mutation::Set { .. })));
        prop_assert_eq!(batch.to_packed(&keys).mutations(), sets);
    }

    #[test]
    fn a_damaged_batch_is_rejected_or_has_valid_rows(at in 0_usize..77, byte: u8, length in 60_usize..90) {
        let (mut bytes, table) = (sample().encoded().to_vec(), table());
        bytes[at] = byte;
        bytes.truncate(length);
        if let Ok(batch) = ColumnarRows::decode(&bytes.into()) {
            let keys = table.key_schema();
            let is_valid = (0..batch.rows()).all(|row| batch.mutation(row, &keys).check().is_ok());
            prop_assert!(is_valid);
        }
    }
}
