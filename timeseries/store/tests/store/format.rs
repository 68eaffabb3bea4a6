//! Stored bytes stay readable, and damaged bytes cause no panic.

use crate::support::*;
use rand::prelude::*;
use series_model::binary::{Reader, put_bytes};
use series_model::*;
use series_store::*;

/// Reads a golden file, after writing it if `STELE_WRITE_GOLDEN` is set.
pub fn golden(name: &str, current: &[u8]) -> Vec<u8> {
    let path = format!("{}/testdata/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("STELE_WRITE_GOLDEN").is_some() {
        std::fs::write(&path, current).unwrap();
    }
    std::fs::read(path).unwrap()
}

/// One series for each way to encode values.
fn golden_batch() -> SampleBatch {
    let mut builder = BatchBuilder::new();
    for at in 0..100 {
        let noise = at * at * at % 101;
        let (x, n) = (f64::from(at), f64::from(noise));
        let decimal = if at == 50 { STALE_NAN } else { n / 100.0 };
        let values = [1.0, x * x, n * 4096.0, decimal, n.sqrt(), (n % 3.0 + 1.0) / 7.0, f64::from(at / 40), f64::from(1000 / (noise + 1))];
        for (series, value) in values.into_iter().enumerate() {
            let labels = labels::canonical([("host", format!("host-{series}:80")), ("path", "\"".repeat(series % 3))]).unwrap();
            builder.add(["cpu", "mem"][series % 2], &labels, i64::from(at * 15_000 + noise % 4) * 1000, value).unwrap();
        }
    }
    builder.finish()
}

fn golden_head(batch: &SampleBatch) -> Head {
    let head = Head::default();
    head.insert(batch, 3);
    head.put(batch.get(0).name, batch.get(0).labels, 0, None, 9);
    head
}

#[test]
fn version_1_of_batches_and_pages_is_readable() {
    let (batch, all) = (golden_batch(), Selection::default());
    let head = golden_head(&batch);
    let stored = SampleBatch::decode(&golden("batch-v1", &batch.encode())).unwrap();
    assert_eq!(read_head(&golden_head(&stored), &all, false), read_head(&head, &all, false));

    let mut bytes = Vec::new();
    for page in flush(&head).0 {
        put_bytes(&mut bytes, &page.id.key());
        put_bytes(&mut bytes, &page.bytes);
    }
    let bytes = golden("pages-v1", &bytes);
    let mut reader = Reader(&bytes);
    let pages: Vec<_> =
        std::iter::from_fn(|| Some(Page { id: PageId::from_key(reader.bytes().ok()?)?, bytes: reader.bytes().ok()?.to_vec() })).collect();
    assert_eq!(read_file(&pages, &all).unwrap(), read_head(&head, &all, false));
    assert_eq!(page(&pages, PageId::Postings(0)), page(&flush(&head).0, PageId::Postings(0)));
}

pub fn damage(rng: &mut StdRng, pages: &[Page]) -> Vec<Page> {
    let mut pages = pages.to_vec();
    let bytes = &mut pages.choose_weighted_mut(rng, |page| page.bytes.len()).unwrap().bytes;
    let at = rng.random_range(0..bytes.len());
    match rng.random_range(0..4) {
        0 => drop(bytes.splice(at..at, vec![0xff; rng.random_range(1..10)])),
        1 => bytes[at] ^= 1 << rng.random_range(0..8),
        _ => bytes[at] = rng.random(),
    }
    pages
}

#[test]
fn damaged_pages_never_panic() {
    let (rng, mut errors) = (&mut StdRng::seed_from_u64(1), 0);
    for round in 0..60 {
        let head = Head::default();
        for labels in [r#"{"a":"xé"}"#, r#"{"a":"xy","b":"z"}"#] {
            put_random(rng, &head, labels, 30);
        }
        // With several blocks, the select reads the postings.
        (0..if round % 20 == 0 { 300 } else { 0 }).for_each(|name| head.put(&name.to_string(), "{}", 0, None, 1));
        let (pages, _) = flush(&head);
        let matchers = vec![Matcher::new("a", MatchOp::Regex, ["x.*", "xy"][round % 2]).unwrap()];
        let selection = Selection { matchers, keys: KeyBounds::new(b"0", Some(b"z")), ..Selection::default() };
        errors += (0..100).filter(|_| matches!(read_file(&damage(rng, &pages), &selection), Err(Error::Corrupt(_)))).count();
    }
    assert!(errors > 2000, "{errors}");
}

#[test]
fn truncated_blocks_and_directories_are_errors() {
    let (pages, _) = flush(&golden_head(&golden_batch()));
    let (block, directory) = (page(&pages, PageId::Block(0)), page(&pages, PageId::Directory));
    assert!((0..block.len()).all(|end| Block::decode(block[..end].to_vec().into()).is_err()));
    assert!((0..directory.len()).all(|end| Directory::decode(&directory[..end]).is_err()));
}

#[test]
fn the_writer_rejects_keys_out_of_order() {
    let mut versions = Versions::default();
    [1, 2, 3, 2].into_iter().for_each(|time| versions.push(time, Some(1.0), 1));
    for (name, part, is_accepted) in [("b", 2..3, true), ("b", 1..3, false), ("a", 2..3, false), ("c", 0..4, false)] {
        let mut writer = FileWriter::default();
        writer.add("b", "{}", &versions, 0..2).unwrap();
        assert_eq!(writer.add(name, "{}", &versions, part).is_ok(), is_accepted);
    }
}
