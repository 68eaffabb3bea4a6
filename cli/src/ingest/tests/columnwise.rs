//! Reading column by column gives the rows, rejections and warnings of the JSON path.

use super::{csv, encoder, options, received, seeds, sorted, table};
use cluster_client::rows::json::JsonRows;
use file_reader::{Escape, Format, Input, Next, Numbering, Partition, ReadOptions, Reader, Source};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

/// The rows that were read as columns, and those that were rejected.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) columnwise: u64,
    pub(super) rejected: usize,
}

pub(super) fn compare_paths(codec: &Arc<JsonRows>, open: impl Fn() -> Reader, seed: u64, counts: &mut Counts) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let (mut slow, mut expected, mut outcomes) = (open(), Vec::new(), Vec::new());
    while outcomes.last() != Some(&Next::End) {
        let mut line = Vec::new();
        let mut next = slow.read(&mut line).unwrap();
        if let Next::Row(position) = next {
            match codec.read(str::from_utf8(&line).unwrap()) {
                Ok(row) => expected.push(sorted(row)),
                Err(e) => next = Next::Bad(position, e.message),
            }
        }
        outcomes.push(next);
    }

    let (mut fast, mut sink, mut rows, mut found) = (open(), encoder(codec, true), Vec::new(), Vec::new());
    while found.last() != Some(&Next::End) {
        let positions = fast.read_columns(&mut sink, rng.random_range(1..40));
        counts.columnwise += positions.end - positions.start;
        if positions.is_empty() {
            found.push(fast.read_into(&mut sink).unwrap());
        }
        found.extend(positions.map(Next::Row));
        if found.last() == Some(&Next::End) || rng.random_bool(0.1) {
            rows.extend(received(codec, sink.take().unwrap()).mutations());
        }
    }
    assert_eq!(found, outcomes, "seed {seed}");
    assert_eq!(rows, expected, "seed {seed}");
    assert_eq!((fast.take_warnings(), fast.next_number()), (slow.take_warnings(), slow.next_number()), "seed {seed}");
    counts.rejected += found.iter().filter(|next| matches!(next, Next::Bad(..))).count();
}

#[test]
fn csv_windows_give_the_rows_rejections_and_warnings_of_the_json_path() {
    let odd_endings: [&[u8]; 8] = [b"\r\n", b"\r", b"\n\n", b",\n", b"\n1,2\n", b"\n, ,,,,,,,,,,,\n", b"\n1,\xFF,,,,,,,,,,,\n", b" \n"];
    let mut counts = Counts::default();
    for seed in seeds() {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (codec, is_numbered, ending) = (table(rng), rng.random_bool(0.2), *["\n", "\r\n", ",\n"].choose(rng).unwrap());
        let mut bytes = Vec::new();
        for (at, line) in csv(rng, !is_numbered).lines().enumerate() {
            bytes.extend_from_slice(line.as_bytes());
            bytes.extend_from_slice(match at {
                0 => &b"\n"[..],
                _ if rng.random_bool(0.1) => odd_endings[rng.random_range(0..odd_endings.len())],
                _ => ending.as_bytes(),
            });
        }
        let escape = Some(if rng.random_bool(0.2) { Escape::Backslash } else { Escape::Double });
        let options = ReadOptions { escape, quoted_nulls: Some(rng.random_bool(0.2)), ..options(rng, Format::Csv) };
        let path = if rng.random_bool(0.2) { "shop=5/f" } else { "f" };
        let open = || {
            let source = Source::open(Input::stream("f", std::io::Cursor::new(bytes.clone())), &options).unwrap();
            let numbering = is_numbered.then(|| Numbering { column: "id".into(), first: 7 });
            Reader::new(source.with_partition(Partition::of_path("in", path).unwrap()), &codec.table().spec, numbering).unwrap()
        };
        compare_paths(&codec, open, seed, &mut counts);
    }
    assert!(counts.columnwise > 200 && counts.rejected > 100, "{counts:?}");
}
