//! Each row of a bulk load is stored once, whatever happens to its tablet.

use super::fake::{Fault, Setup, setup};
use bytes::Bytes;
use common::row::columnar::{CellColumn, ColumnarRows, NewColumn, RowAt};
use std::collections::BTreeMap;

/// Enough columns for [`ROWS`] rows to fill an SSTable twice.
const COLUMNS: u8 = 127;
const ROWS: usize = 1_024;

/// Rows whose keys begin with each of `letters` in turn. The row at `bad` has a value that the fake server rejects.
fn batch(letters: &[char], bad: Option<usize>) -> ColumnarRows {
    let (mut keys, mut cells) = (CellColumn::default(), CellColumn::default());
    for row in 0..ROWS {
        keys.push(format!("{}{row}", letters[row % letters.len()]).as_bytes());
        cells.push(if bad == Some(row) { "bad" } else { "1" }.as_bytes());
    }
    let names: Vec<_> = (0..COLUMNS).map(|number| (1.into(), Bytes::from(vec![number]))).collect();
    ColumnarRows::encode(&keys, names.iter().map(|name| NewColumn { name, cells: &cells, clears: false }).collect(), false).unwrap()
}

fn assert_written_once(setup: &Setup, rows: usize) {
    let state = setup.fake.state.lock();
    assert_eq!((state.rows.len(), state.rows.values().filter(|value| value.as_slice() == b"1").count()), (rows, rows));
}

#[tokio::test]
async fn a_load_is_attached_once_through_lost_responses_and_splits() {
    for fault in [Fault::NotMine, Fault::Exhausted, Fault::Lost, Fault::LostAndSplit, Fault::DroppedAndSplit] {
        let setup = setup().await;
        setup.fake.state.lock().takes_loads = true;
        setup.fake.state.lock().faults = vec![fault];
        let loaded = setup.cluster.load(&setup.table, &[batch(&['d', 'a'], None)]).await.unwrap();
        assert_eq!((loaded.attached, loaded.rejected.len()), (ROWS as u64, 0), "{fault:?}");
        assert_written_once(&setup, ROWS);
    }
}

#[tokio::test]
async fn a_declined_load_becomes_ordinary_writes() {
    let setup = setup().await;
    let loaded = setup.cluster.load(&setup.table, &[batch(&['k'], None), batch(&['a', 'z'], Some(5))]).await.unwrap();
    let rejected: Vec<_> = loaded.rejected.iter().map(|(at, error)| (*at, error.message.as_str())).collect();
    assert_eq!((loaded.attached, rejected), (0, vec![(RowAt { batch: 1, row: 5 }, "bad value")]));
    assert_written_once(&setup, 2 * ROWS - 1);
}

#[tokio::test]
async fn a_load_that_was_checked_before_the_fence_becomes_ordinary_writes() {
    let setup = setup().await;
    setup.fake.state.lock().takes_loads = true;
    setup.cluster.fence_loads(&setup.table).await.unwrap();
    assert_eq!(setup.fake.state.lock().load_fences, BTreeMap::from([(1, 1), (2, 1), (3, 1)]));
    // A gateway with a later catalog has fenced the second tablet.
    setup.fake.state.lock().load_fences.insert(2, 2);
    let loaded = setup.cluster.load(&setup.table, &[batch(&['a', 'k'], None)]).await.unwrap();
    assert_eq!((loaded.attached, loaded.rejected.len()), (ROWS as u64 / 2, 0));
    assert_written_once(&setup, ROWS);
}
