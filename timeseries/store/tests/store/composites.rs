//! Composite values, such as native histograms, through batches, the head and files.

use crate::format::{damage, golden};
use crate::support::*;
use rand::prelude::*;
use series_model::*;
use series_store::*;
use std::collections::BTreeMap;

/// The bits of the float, and the composite value, of each time.
type Samples = BTreeMap<i64, (u64, Option<Composite>)>;

fn batch_of(samples: impl IntoIterator<Item = (i64, Option<Composite>)>) -> SampleBatch {
    let mut builder = BatchBuilder::new();
    let (name, labels) = (builder.name(b"m").unwrap(), builder.canonical_label_set("{}").unwrap());
    for (time, composite) in samples {
        match composite {
            Some(composite) => builder.push_composite(name, labels, time, composite).unwrap(),
            None => builder.push(name, labels, time, builder.len() as f64).unwrap(),
        }
    }
    builder.finish()
}

fn samples_of(batch: &SampleBatch) -> Samples {
    (0..).zip(batch.iter()).map(|(at, sample)| (sample.time, (sample.value.to_bits(), batch.composite(at).cloned()))).collect()
}

fn visible(mut versions: Versions, seq: u64) -> Samples {
    versions.sort();
    versions.keep_visible(seq);
    (0..versions.len()).map(|at| (versions.times[at], (versions.values[at].to_bits(), versions.composite(at).cloned()))).collect()
}

fn pages_of(batch: &SampleBatch, seq: u64) -> Vec<Page> {
    let head = Head::default();
    head.insert(batch, seq);
    flush(&head).0
}

fn read_blocks(pages: &[Page], times: InclusiveTimeRange, out: &mut Versions) {
    for page in pages.iter().filter(|page| matches!(page.id, PageId::Block(_))) {
        let block = Block::decode(page.bytes.clone().into()).unwrap();
        (0..block.len() as u32).for_each(|entry| block.read(entry, times, out).unwrap());
    }
}

fn random_batch(rng: &mut StdRng, count: i64) -> SampleBatch {
    let share = *[0.0, 0.1, 0.9, 1.0].choose(rng).unwrap();
    batch_of((0..count).map(|_| {
        let fields = [0, 1, 7, 1 << 33, u64::MAX].into_iter().zip(random_values(rng, 5));
        let composite = Composite::new(fields.filter_map(|(key, number)| Some((key, number?))).filter(|_| rng.random_bool(0.8)));
        (rng.random_range(0..count), composite.ok().filter(|_| rng.random_bool(share)))
    }))
}

#[test]
fn floats_and_composites_overwrite_each_other_across_files_and_the_head() {
    let rng = &mut StdRng::seed_from_u64(1);
    for round in 0..60 {
        let count = if round % 20 == 0 { 4000 } else { 30 };
        let times = InclusiveTimeRange::new(rng.random_range(0..10), count - rng.random_range(0..10));
        let (head, mut merged, mut states) = (Head::default(), Versions::default(), vec![Samples::new()]);
        for seq in 1..=4 {
            let batch = random_batch(rng, count).filter(|at| at % 7 != 0);
            let written = samples_of(&batch).into_iter().filter(|(time, _)| times.contains(*time));
            states.push(states.last().unwrap().clone().into_iter().chain(written).collect());
            let batch = SampleBatch::decode(&batch.encode()).unwrap();
            if seq <= 2 {
                read_blocks(&pages_of(&batch, seq), times, &mut merged);
            } else {
                head.insert(&batch, seq);
            }
        }
        head.read("m", "{}", times, &mut merged);
        (0..).zip(states).for_each(|(seq, state)| assert_eq!(visible(merged.clone(), seq), state, "round {round}"));
    }
}

fn golden_histogram(at: i32) -> Histogram {
    let buckets = |indexes: std::ops::Range<i32>| indexes.map(|index| Bucket { index, count: f64::from(at * at + index + 9) }).collect();
    let base = Histogram { count: f64::from(at * 90), sum: f64::from(at) / 7.0, ..Histogram::default() };
    match at % 10 {
        0 => Histogram { schema: -53, custom_bounds: vec![0.1, 2.5], positive: buckets(0..3), reset_hint: ResetHint::Yes, ..base },
        1 => Histogram { schema: -2, negative: buckets(-2..1), reset_hint: ResetHint::Gauge, ..base },
        _ => Histogram { schema: 3, zero_threshold: 1e-128, zero_count: 0.5, positive: buckets(-3..at / 4), ..base },
    }
}

fn golden_batch() -> SampleBatch {
    batch_of((0..30).map(|at| (at.into(), (at != 15).then(|| golden_histogram(at).to_composite().unwrap()))))
}

#[test]
fn version_2_of_batches_and_blocks_is_readable() {
    let (batch, mut stored) = (golden_batch(), Versions::default());
    assert_eq!(samples_of(&SampleBatch::decode(&golden("batch-v2", &batch.encode())).unwrap()), samples_of(&batch));
    let bytes = golden("block-v2", &pages_of(&batch, 1)[0].bytes);
    read_blocks(&[Page { id: PageId::Block(0), bytes }], InclusiveTimeRange::ALL, &mut stored);
    for at in [10, 11, 29] {
        assert_eq!(Histogram::from_composite(stored.composite(at as usize).unwrap()).unwrap(), golden_histogram(at));
    }
    assert_eq!(visible(stored, 1), samples_of(&batch));
}

#[test]
fn floats_keep_the_formats_that_earlier_releases_read() {
    let floats = golden_batch().take(&[15]);
    assert_eq!([floats.encode()[0], pages_of(&floats, 1)[0].bytes[0]], [1, 1]);
}

#[test]
fn damaged_composites_never_panic() {
    let (rng, batch) = (&mut StdRng::seed_from_u64(1), golden_batch());
    let (pages, encoded) = (pages_of(&batch, 1), batch.encode());
    assert!((0..2000).filter(|_| read_file(&damage(rng, &pages), &Selection::default()).is_err()).count() > 500);
    assert!((0..encoded.len()).all(|end| SampleBatch::decode(&encoded[..end]).is_err()));
}

#[test]
fn a_busy_bucket_takes_less_than_a_byte() {
    let rng = &mut StdRng::seed_from_u64(1);
    let mut histogram = Histogram { positive: (0..40).map(|index| Bucket { index, count: 0.0 }).collect(), ..Histogram::default() };
    let batch = batch_of((0..240).map(|at| {
        histogram.positive.iter_mut().for_each(|bucket| bucket.count += f64::from(rng.random_range(0..10)));
        (histogram.count, histogram.sum) = (histogram.positive.iter().map(|bucket| bucket.count).sum(), rng.random());
        (at * 15_000_000, histogram.to_composite().ok())
    }));
    let bytes: usize = pages_of(&batch, 1).iter().map(|page| page.bytes.len()).sum();
    assert!(bytes < 240 * 32, "{bytes}");
}
