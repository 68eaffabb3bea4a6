//! Roll-ups in blocks.

use crate::format::{damage, golden};
use crate::support::*;
use rand::prelude::*;
use series_model::*;
use series_store::*;

fn pages_of(versions: &Versions) -> Vec<Page> {
    let mut writer = FileWriter::default();
    writer.add("m", "{}", versions, 0..versions.len()).unwrap();
    writer.finish().0
}

fn assert_holds(block: Vec<u8>, versions: &Versions) {
    let mut read = Versions::default();
    Block::decode(block.into()).unwrap().read(0, InclusiveTimeRange::ALL, &mut read).unwrap();
    assert_eq!((&read.times, &read.deleted), (&versions.times, &versions.deleted));
    for at in 0..read.len() {
        let [found, wanted] = [&read, versions].map(|all| (all.rollups.get(at).copied().unwrap_or_default().to_words(), all.composite(at)));
        assert_eq!(found, wanted);
    }
}

/// Samples every 15 s, and their hourly roll-ups.
fn hours(count: i64, mut value: impl FnMut(i64) -> f64) -> (Versions, Versions) {
    let (mut samples, mut rollups) = (Versions::default(), Versions::default());
    (0..count * 240).for_each(|at| samples.push(at * 15_000_000 + 7000, Some(value(at)), 1));
    for (times, values) in samples.times.chunks(240).zip(samples.values.chunks(240)) {
        rollups.push_rollup(hour_start(times[0]), Rollup::of(times, values).unwrap(), 1);
    }
    (samples, rollups)
}

#[test]
fn rollups_keep_their_bits_among_tombstones_and_histograms() {
    let rng = &mut StdRng::seed_from_u64(1);
    for _ in 0..300 {
        let (mut versions, noise) = (Versions::default(), rng.random::<f64>());
        for time in 0..rng.random_range(1..40) {
            let mut words = Rollup::new(time, random_values(rng, 1)[0].unwrap_or(-0.0)).to_words();
            if rng.random_bool(noise) {
                words[rng.random_range(0..9)] = rng.random();
            }
            match rng.random_range(0..10) {
                0 => versions.push(time, None, 1),
                1 => versions.push_composite(time, Composite::new([(1, 2.5)]).unwrap(), 1),
                _ => versions.push_rollup(time, Rollup::from_words(words), 1),
            }
        }
        assert_holds(pages_of(&versions).remove(0).bytes, &versions);
    }
}

#[test]
fn version_3_of_blocks_is_readable_and_damage_never_panics() {
    let (rng, (_, rollups)) = (&mut StdRng::seed_from_u64(1), hours(30, |at| (at % 2000 * 10 + at * at % 7) as f64));
    let pages = pages_of(&rollups);
    assert_holds(golden("block-v3", &pages[0].bytes), &rollups);
    assert!((0..2000).filter(|_| read_file(&damage(rng, &pages), &Selection::default()).is_err()).count() > 200);
}

#[test]
fn hourly_rollups_take_a_fifth_of_their_samples_at_most() {
    let rng = &mut StdRng::seed_from_u64(1);
    for (steps, scale) in [(0..100, 1.0), (200..260, 100.0), (-3..4, 1.0), (-20..21, 10.0)] {
        let mut total = 100_000_i32;
        let (samples, rollups) = hours(240, |_| {
            total += rng.random_range(steps.clone());
            f64::from(total) / scale
        });
        let [samples, rollups] = [samples, rollups].map(|all| pages_of(&all).iter().map(|page| page.bytes.len()).sum::<usize>());
        println!("steps of {steps:?} / {scale}: {rollups} and {samples} bytes");
        assert!(rollups * 5 <= samples);
    }
}
