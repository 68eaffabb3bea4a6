//! SSTable version 5 and block excerpts: the same rows come back as from version 4 and from whole blocks.

use super::{NAME, all, check, column, kinds, open, plain, row, runtime, scan, write};
use crate::format::{SstableVersion, names};
use crate::raw::{RawCell, RawRow, Scan};
use crate::sstable::{BlockCursor, KeyHash, Kind, Layout, RenamedEnd, Section, Sstable, Values};
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::store::SharedStore;
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const VERSIONS: [SstableVersion; 2] = [SstableVersion::V4, SstableVersion::V5];

/// A number below `end` that depends on a row and a column.
fn noise(row: usize, column: u8, end: u64) -> i64 {
    (xxh3_64_with_seed(&(row as u64).to_le_bytes(), u64::from(column)) % end) as i64
}

fn decimal(units: i64) -> Vec<u8> {
    Values::decimal_cell(units).to_vec()
}

fn text(row: usize) -> Vec<u8> {
    const WORDS: [&str; 6] = ["carefully", "final", "deposits", "sleep", "ironic", "requests"];
    let words: Vec<&str> = (0..5).map(|at| WORDS[noise(row, at, 6) as usize]).collect();
    format!("{} {row}", words.join(" ")).into_bytes()
}

/// Columns 40 to 44: a price that may be null, a discount that is mostly 0, whole seconds, text, and a rare attribute.
fn sale(row: usize) -> Vec<(u8, i64, Vec<u8>)> {
    let discount = if row.is_multiple_of(5) { noise(row, 41, 1_000_000) } else { 0 };
    let seconds = (noise(row, 42, 86_400) * 1_000_000).to_be_bytes().to_vec();
    let mut cells = vec![(41, 50, decimal(discount)), (42, 50, seconds), (43, 50, text(row))];
    cells.extend((!row.is_multiple_of(13)).then(|| (40, 50, decimal(noise(row, 40, 40_000) - 20_000))));
    cells.extend(row.is_multiple_of(20).then(|| (44, 50, b"rare".to_vec())));
    cells
}

fn layout(version: SstableVersion, block_rows: usize) -> Layout {
    let more = [(40, Kind::Bytes), (41, Kind::Bytes), (42, Kind::Int), (43, Kind::Bytes)].map(|(n, kind)| (column(n), kind));
    let sizes = Layout { version, block_rows, wide_block_bytes: 1 << 10, cell_block_cells: 1000, ..Layout::small(128 << 10) };
    sizes.with_kinds(kinds().into_iter().chain(more))
}

fn sales(count: usize) -> Vec<RawRow> {
    (0..count).map(|row| plain(format!("user{row:04}"), sale(row))).collect()
}

/// The same with a wide column.
fn wide_sales(count: usize) -> Vec<RawRow> {
    let wide = |row: usize| (4_u8, 50_i64, text(row).repeat(3));
    (0..count).map(|row| plain(format!("user{row:04}"), sale(row).into_iter().chain([wide(row)]))).collect()
}

async fn stored(rows: &[RawRow], layout: Layout) -> (SharedStore, Bytes) {
    let store: SharedStore = Arc::new(InMemory::new());
    write(&store, rows, layout).await;
    let bytes = store.get(&names::sstable(&NAME)).await.unwrap().bytes().await.unwrap();
    (store, bytes)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: crate::tests::cases(8, 128),
        max_shrink_iters: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]
    #[test]
    fn excerpts_have_the_rows_of_their_blocks(
        rows in prop::collection::vec(row(), 60..220),
        scans in prop::collection::vec(scan(), 2..5),
        block_rows in prop::sample::select(vec![40usize, 300]),
        version in prop::sample::select(VERSIONS.to_vec()),
        cache_bytes in prop::sample::select(vec![0u64, 32 << 10, 4 << 20]),
    ) {
        let rows: BTreeMap<_, _> = rows.into_iter().collect();
        let with_sale = |(number, mut row): (u16, RawRow)| {
            row.cells.extend(plain(String::new(), sale(usize::from(number))).cells);
            row.cells.sort_by(RawCell::order);
            row
        };
        let rows: Vec<RawRow> = rows.into_iter().map(with_sale).collect();
        runtime().block_on(check(&rows, layout(version, block_rows), &scans, cache_bytes));
    }
}

#[tokio::test]
async fn a_cached_excerpt_answers_only_the_keys_and_columns_that_it_has() {
    let (rows, store): (_, SharedStore) = (wide_sales(400), Arc::new(InMemory::new()));
    let finished = write(&store, &rows, layout(SstableVersion::V5, 400)).await;
    let range = |from: usize, to: usize| Scan::all(vec![KeyRange::new(rows[from].key.clone(), Some(rows[to].key.clone()))], Seq::MAX);
    let narrow = Scan { columns: common::row::Columns::Some(vec![(column(41).0, Some(column(41).1))]), ..range(100, 110) };
    let reader = open(&store, &finished, 4 << 20);
    assert!(all(&reader, Section::Cells, &narrow).await.iter().map(|row| row.cells.len()).eq([1; 10]));
    for (to, is_cached) in [(110, false), (110, true), (105, true), (140, false), (140, true)] {
        let before = reader.bytes_read_for_tests();
        assert_eq!(all(&reader, Section::Cells, &range(100, to)).await, rows[100..to]);
        assert_eq!(reader.bytes_read_for_tests() == before, is_cached, "up to row {to}");
    }
}

#[tokio::test]
async fn a_lookup_reads_its_block_and_one_page_of_each_wide_column() {
    let (rows, store): (_, SharedStore) = (wide_sales(400), Arc::new(InMemory::new()));
    let finished = write(&store, &rows, layout(SstableVersion::V5, 200)).await;
    let found = Sstable::of_object(&store, &NAME).await.unwrap();
    assert!(found.blocks.len() == 2 && found.blocks.iter().all(|entry| !entry.wide_pages.is_empty()));
    let (reader, scan) = (open(&store, &finished, 4 << 20), Scan::all(Vec::new(), Seq::MAX));
    reader.row(&rows[0].key, KeyHash::of_row(&rows[0].key), &scan).await.unwrap();
    let before = reader.bytes_read_for_tests();
    let row = reader.row(&rows[333].key, KeyHash::of_row(&rows[333].key), &scan).await.unwrap().unwrap();
    assert_eq!(row.cells, rows[333].cells);
    let wide_bytes = reader.bytes_read_for_tests() - before - u64::from(found.blocks[1].length);
    assert!(wide_bytes > 0 && wide_bytes < 1200, "{wide_bytes} bytes");
}

#[tokio::test]
async fn version_5_is_smaller_and_accounts_for_every_byte() {
    let (rows, mut sizes) = (sales(3000), Vec::new());
    for version in VERSIONS {
        let (store, bytes) = stored(&rows, layout(version, 4096)).await;
        let found = Sstable::read(bytes).await.unwrap();
        let parts = &found.stored;
        assert_eq!(parts.keys + parts.versions + parts.columns.values().sum::<u64>() + parts.overflow + parts.keyed, found.sections[0].1);
        assert_eq!(found.version, version);
        sizes.push(found.size);
        // A copy under another name keeps the version, which says how its index is read.
        let other = crate::format::SstableName { number: 13, ..NAME };
        let end = RenamedEnd::read(&store, &names::sstable(&NAME), found.size, NAME, other).await.unwrap();
        let start = store.get_range(&names::sstable(&NAME), 0..end.keep).await.unwrap();
        assert_eq!(Sstable::read([start, end.end].concat().into()).await.unwrap().version, version);
    }
    assert!(sizes[1] * 10 < sizes[0] * 9, "{sizes:?} bytes");
}

#[tokio::test]
async fn the_cache_counts_overflow_cells_that_take_no_stored_bytes() {
    // All but the newest version of each cell go to the overflow.
    let versions = |row: usize| plain(format!("user{row:04}"), (0..100_i64).map(|timestamp| (45_u8, timestamp, Vec::new())));
    let (rows, store): (Vec<RawRow>, SharedStore) = ((0..200).map(versions).collect(), Arc::new(InMemory::new()));
    let finished = write(&store, &rows, layout(SstableVersion::V5, 200)).await;
    let reader = open(&store, &finished, 4 << 20);
    let mut cursor = BlockCursor::new(reader, Section::Cells, Arc::new(Scan::all(vec![KeyRange::ALL], Seq::MAX)));
    let block = cursor.window().await.unwrap().unwrap().block;
    let decoded = size_of_val(block.overflow().unwrap().unwrap().cells.as_slice()) as u64;
    assert!(decoded > 400_000 && block.weight() > decoded, "{} bytes counted for {decoded}", block.weight());
}

#[tokio::test]
async fn bytes_of_version_5_are_as_specified() {
    let rows = wide_sales(300);
    let (_, bytes) = stored(&rows, layout(SstableVersion::V5, 200)).await;
    crate::tests::golden("sstable-v5", &bytes);
    let expected = rows.iter().flat_map(|row| {
        let cells = row.cells.iter().flat_map(|cell| [cell.qualifier.clone(), cell.value.clone()]);
        std::iter::once(row.key.clone()).chain(cells)
    });
    assert!(Sstable::contents(bytes.clone()).await.unwrap().into_iter().eq(expected));
    for at in (0..bytes.len()).step_by(crate::tests::sized(499, 7)) {
        let mut damaged = bytes.to_vec();
        damaged[at] ^= 1 << (at % 8);
        assert!(Sstable::read(damaged.into()).await.is_err(), "byte {at} went unnoticed");
    }
}
