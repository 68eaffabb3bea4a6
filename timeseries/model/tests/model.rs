//! Tests of labels, row keys, matchers, batches and roll-ups.
#![allow(clippy::unwrap_used)]

use rand::prelude::*;
use series_model::key::{self, row_key};
use series_model::*;
use std::collections::BTreeMap;

fn random_text(rng: &mut StdRng, parts: &[&str], max: usize) -> String {
    (0..rng.random_range(0..=max)).map(|_| *parts.choose(rng).unwrap()).collect()
}

fn random_batch(rng: &mut StdRng) -> SampleBatch {
    let mut builder = BatchBuilder::new();
    for _ in 0..rng.random_range(1..40) {
        let labels = labels::canonical([("host", random_text(rng, &["a", "é"], 2))]).unwrap();
        let time = *[i64::MIN, -1, 0, 1, 256, i64::MAX].choose(rng).unwrap();
        builder.add(["a", "ab", "b"].choose(rng).unwrap(), &labels, time, rng.random()).unwrap();
    }
    builder.finish()
}

#[test]
fn labels_round_trip_through_their_canonical_form() {
    let rng = &mut StdRng::seed_from_u64(1);
    let parts = ["a", "long text", "\"", "\\", "\n", "\x01", "\x7f", "é", "😀", ",", ":", "}"];
    for _ in 0..1000 {
        let mut pairs: BTreeMap<_, _> =
            (0..rng.random_range(0..4)).map(|_| (random_text(rng, &parts, 2) + "x", random_text(rng, &parts, 3))).collect();
        let text = labels::canonical(pairs.iter().rev()).unwrap();
        assert_eq!(text, labels::to_json(&pairs));
        assert!(labels::is_canonical(&text));
        pairs.retain(|_, value| !value.is_empty());
        assert!(pairs.iter().all(|(name, value)| labels::get(&text, name).unwrap() == *value));
        assert!(labels::iter(&text).map(|(name, value)| (name.into_owned(), value.into_owned())).eq(pairs));

        let at = text.floor_char_boundary(rng.random_range(0..=text.len()));
        let damaged = [&text[..at], parts.choose(rng).unwrap(), &text[text.ceil_char_boundary(at + 1)..]].concat();
        assert_eq!(labels::is_canonical(&damaged), labels::normalize(&damaged).as_ref() == Ok(&damaged), "{damaged}");
    }
}

#[test]
fn json_objects_of_strings_are_normalized() {
    assert_eq!(labels::normalize(r#" { "b" : "\ud83d\ude00\/\u0000", "c":"", "a":"\u000A" } "#).unwrap(), r#"{"a":"\n","b":"😀/\u0000"}"#);
    for text in ["", "[]", "{}x", r#"{"a":1}"#, r#"{"a":"b",}"#, r#"{"a":"\ud83d"}"#, r#"{"a":"\é"}"#, r#"{"a":"1","a":"2"}"#] {
        assert!(labels::normalize(text).is_err(), "{text}");
    }
}

#[test]
fn invalid_series_are_rejected_and_the_builder_stays_usable() {
    let mut builder = BatchBuilder::new();
    let mut reason = |name: &[u8], value: &[u8]| builder.label_set(&mut [(b"job", b"api"), (name, value)]).unwrap_err().to_string();
    assert!(reason(b"job", b"").contains("duplicate label \"job\""));
    assert!(reason(b"", b"x").contains("empty name"));
    assert!(reason(b"__name__", b"x").contains("reserved"));
    assert!(reason(b"a\0", b"x").contains("NUL"));
    assert!(reason(b"a", b"\xff").contains("UTF-8"));
    assert!(reason(b"a", &[b'"'; 2100]).contains("limit is 4084"));
    assert!([&b""[..], b"a\0", b"\xff"].iter().all(|name| builder.name(name).is_err()));

    let longest = labels::canonical([("a", "x".repeat(MAX_SERIES_BYTES - 9))]).unwrap();
    assert!(builder.add("mm", &longest, 0, 1.0).is_err());
    builder.add("m", &longest, 0, 1.0).unwrap();
    assert_eq!(builder.finish().iter().map(|sample| row_key(sample.name, sample.labels, 0).len()).collect::<Vec<_>>(), [4096]);
}

#[test]
fn batches_split_at_any_bytes_as_their_row_keys_compare() {
    let rng = &mut StdRng::seed_from_u64(2);
    let key_of = |sample: &Sample| row_key(sample.name, sample.labels, sample.time);
    for _ in 0..400 {
        let batch = random_batch(rng);
        let mut cuts: Vec<_> = batch.iter().take(rng.random_range(0..4)).map(|sample| key_of(&sample)).collect();
        for (cut, sample) in cuts.iter_mut().zip(batch.iter()) {
            assert_eq!(key::parse(cut), Some((sample.name, sample.labels, sample.time)));
            cut.truncate(rng.random_range(0..35));
            cut.extend([0, 1, 2, 255].get(rng.random_range(0..8)));
        }
        cuts.sort();
        let cuts: Vec<&[u8]> = cuts.iter().map(Vec::as_slice).collect();
        let parts: Vec<_> = batch.partition(&cuts).into_iter().map(|(number, indexes)| (number, batch.take(&indexes))).collect();
        assert_eq!(parts.iter().map(|(_, part)| part.len()).sum::<usize>(), batch.len());
        for (number, part) in &parts {
            assert!(part.iter().eq(batch.iter().filter(|sample| cuts.partition_point(|cut| **cut <= *key_of(sample)) == *number)));
            let bounds = KeyBounds::new(cuts[..*number].last().copied().unwrap_or_default(), cuts.get(*number).copied());
            assert!(part.is_within(&bounds));
            assert_eq!(batch.is_within(&bounds), parts.len() == 1);
        }
    }
}

#[test]
fn batches_round_trip_and_damage_never_panics() {
    let rng = &mut StdRng::seed_from_u64(3);
    for _ in 0..20 {
        let batch = random_batch(rng);
        let bytes = batch.encode();
        assert_eq!(SampleBatch::decode(&bytes).unwrap(), batch);
        for at in 0..bytes.len() {
            assert!(SampleBatch::decode(&bytes[..at]).is_err());
            let mut damaged = bytes.clone();
            damaged[at] = rng.random();
            if let Ok(batch) = SampleBatch::decode(&damaged) {
                assert!(batch.iter().map(|sample| series_hash(sample.name, sample.labels)).eq(batch.series_hashes()));
            }
        }
    }
    assert!(SampleBatch::decode(&SampleBatch::default().encode()).unwrap().is_empty());
}

#[test]
fn regular_expressions_follow_re2() {
    let cases = [
        ("a|b.", "b\n", "ab"),
        (r"\d+", "12", "١"),
        (r"[\w-.]+", "a-.", "é"),
        ("/users/{id}.", "/users/{id}/", "/users/i/"),
        ("a{2,}", "aaa", "a"),
        (r"\Qa.\E.", "a.b", "abb"),
        ("[]a&&[]+", "]&[", "b"),
        (r"[^[:digit:]x-z]\p{Greek}", "aβ", "yβ"),
        (r"(?i)\101\x{42}\b", "ab", "abc"),
    ];
    for (pattern, accepted, rejected) in cases {
        let [positive, negative] = [MatchOp::Regex, MatchOp::NotRegex].map(|op| Matcher::new("a", op, pattern).unwrap());
        assert!(positive.matches(accepted) && !positive.matches(rejected), "{pattern}");
        assert!(!negative.matches(accepted) && negative.matches(rejected), "{pattern}");
    }
    for pattern in ["a)|(b", "(", "[a", "*", "a\\", r"(a)\1", "(a{1000}){1000}"] {
        assert!(Matcher::new("a", MatchOp::Regex, pattern).is_err(), "{pattern}");
    }
}

#[test]
fn matcher_shortcuts_agree_with_the_compiled_expression() {
    let rng = &mut StdRng::seed_from_u64(4);
    let parts = ["a", "a", "b", "|", ".*", ".+", "?", "(", ")", "(?:", "\\.", "{0}", "$"];
    for _ in 0..600 {
        let pattern = random_text(rng, &parts, 5);
        let listed = Matcher::one_of("a", &[pattern.clone(), "-".into()]);
        assert_eq!(Matcher::new("a", listed.op(), listed.value()).unwrap().literals(), listed.literals());

        let (matcher, regex) = (Matcher::new("a", MatchOp::Regex, &pattern), anchored_regex(&pattern));
        assert_eq!(matcher.is_ok(), regex.is_ok(), "{pattern}");
        let (Ok(matcher), Ok(regex)) = (matcher, regex) else { continue };
        for value in (0..20).map(|_| random_text(rng, &["a", "b", "."], 3)) {
            assert_eq!(matcher.matches(&value), regex.is_match(&value), "{pattern} on {value}");
            assert!(!matcher.matches(&value) || value.starts_with(matcher.prefix()), "{pattern} on {value}");
        }
    }
}

#[test]
fn series_keep_stale_markers_on_the_wire() {
    let mut bytes = Vec::new();
    write_series(&mut bytes, "up", "{}", &[-1, 5], &[1.5, STALE_NAN]);
    assert!((1..bytes.len()).all(|end| read_series(&bytes[..end]).is_err()));
    write_series(&mut bytes, "down", "{}", &[], &[]);
    let series = read_series(&bytes).unwrap();
    assert_eq!((&series[0].times[..], series[0].values[0], &*series[1].name), (&[-1, 5][..], 1.5, "down"));
    assert!(is_stale(series[0].values[1]));
}

#[test]
fn rollups_count_resets_and_skip_stale_markers() {
    let (times, values) = ([1, 2, 3, 4], [100.0, STALE_NAN, 97.0, 107.0]);
    let whole =
        Rollup { count: 3, sum: 304.0, min: 97.0, max: 107.0, first: 100.0, last: 107.0, first_time: 1, last_time: 4, increase: 107.0 };
    for cut in 1..4 {
        let mut rollup = Rollup::of(&times[..cut], &values[..cut]).unwrap();
        rollup.append(&Rollup::of(&times[cut..], &values[cut..]).unwrap());
        assert_eq!(Rollup::from_bytes(&rollup.to_bytes()), whole);
    }
    assert_eq!(Rollup::of(&[1], &[STALE_NAN]), None);
    assert_eq!(Rollup::of(&[1, 2, 3], &[f64::NAN, 2.0, f64::NAN]).map(|rollup| (rollup.min, rollup.max)), Some((2.0, 2.0)));
}
