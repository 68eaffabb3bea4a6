//! Generators, and readers that flatten a head or a file into rows.

use rand::prelude::*;
use series_model::{Result, STALE_NAN};
use series_store::*;

/// Name, labels, time, seq, and the bits of the value unless the version is a tombstone.
pub type Row = (String, String, i64, u64, Option<u64>);

pub fn rows(name: &str, labels: &str, versions: &Versions) -> Vec<Row> {
    let value = |at: usize| (!versions.deleted[at]).then_some(versions.values[at].to_bits());
    (0..versions.len()).map(|at| (name.into(), labels.into(), versions.times[at], versions.seqs[at], value(at))).collect()
}

pub fn read_head(head: &Head, selection: &Selection, reverse: bool) -> Vec<Row> {
    let (mut cursor, mut series) = (head.cursor(selection.clone(), reverse), Vec::new());
    while cursor.advance() {
        let mut versions = Versions::default();
        cursor.read(&mut versions);
        series.push(rows(cursor.name(), cursor.labels(), &versions));
    }
    if reverse {
        series.reverse();
    }
    series.into_iter().flatten().collect()
}

pub fn flush(head: &Head) -> (Vec<Page>, FileSummary) {
    let (mut cursor, mut writer) = (head.cursor(Selection::default(), false), FileWriter::default());
    while cursor.advance() {
        let mut versions = Versions::default();
        cursor.read(&mut versions);
        writer.add(cursor.name(), cursor.labels(), &versions, 0..versions.len()).unwrap();
    }
    writer.finish()
}

pub fn page(pages: &[Page], id: PageId) -> &[u8] {
    pages.iter().find(|page| page.id == id).map_or(&[], |page| &page.bytes)
}

pub fn select_blocks(pages: &[Page], selection: &Selection) -> Result<Vec<u32>> {
    let directory = Directory::decode(page(pages, PageId::Directory))?;
    let postings: Vec<_> = directory.posting_pages(selection).into_iter().map(|at| (at, page(pages, PageId::Postings(at)))).collect();
    directory.select(selection, &postings)
}

pub fn read_file(pages: &[Page], selection: &Selection) -> Result<Vec<Row>> {
    let (mut name, mut labels, mut found) = (String::new(), String::new(), Vec::new());
    for number in select_blocks(pages, selection)? {
        let block = Block::decode(page(pages, PageId::Block(number)).to_vec().into())?;
        for entry in block.select(selection)? {
            let mut versions = Versions::default();
            block.series(entry, &mut name, &mut labels)?;
            block.read(entry, selection.times_of(&name, &labels), &mut versions)?;
            found.extend(rows(&name, &labels, &versions));
        }
    }
    Ok(found)
}

/// Noise of a random width and density, integrated up to twice, on a line, scaled, and with outliers.
pub fn random_integers(rng: &mut StdRng, count: usize) -> Vec<i64> {
    let shift = if rng.random() { rng.random_range(0..64) } else { rng.random_range(56..64) };
    let (density, outliers) = (*[0.0, 0.05, 0.3, 1.0, 1.0].choose(rng).unwrap(), *[0.0, 0.0, 0.02].choose(rng).unwrap());
    let (order, slope) = (rng.random_range(0..3), *[0, 0, 15_000].choose(rng).unwrap());
    let factor = *[1, 1, 1, 3, 1000, 4096, i64::MIN].choose(rng).unwrap();
    let mut sums = [0i64; 3];
    let next = |at: i64| {
        let noise = if rng.random_bool(density) { rng.random::<i64>() >> shift } else { 0 };
        sums = [noise, sums[1].wrapping_add(noise), sums[2].wrapping_add(sums[1])];
        let outlier = rng.random_bool(outliers).then(|| *[i64::MIN, i64::MAX, 0, 1 << 40].choose(rng).unwrap());
        outlier.unwrap_or(sums[order].wrapping_add(slope * at).wrapping_mul(factor))
    };
    (0..count as i64).map(next).collect()
}

pub fn random_values(rng: &mut StdRng, count: usize) -> Vec<Option<f64>> {
    const SPECIAL: [f64; 7] = [STALE_NAN, f64::NAN, -0.0, f64::INFINITY, f64::MIN, 5e-324, 1e-22];
    let (shape, special) = (rng.random_range(0..6), *[0.0, 0.0, 0.03, 0.7].choose(rng).unwrap());
    let integers = random_integers(rng, count);
    let convert = |number: i64| match shape {
        _ if rng.random_bool(special) => SPECIAL.get(rng.random_range(0..=SPECIAL.len())).copied(),
        0 => Some(number as f64),
        1 => Some(number as f64 / 1000.0),
        2 => Some(number as f64 * 0.1),
        3 => Some((number % 5) as f64 / 7.0),
        4 => Some(f64::from(number as f32 / 7.0)),
        _ => Some(f64::from_bits(number as u64)),
    };
    integers.into_iter().map(convert).collect()
}

/// Writes random versions of one series, and returns them sorted.
pub fn put_random(rng: &mut StdRng, head: &Head, labels: &str, count: usize) -> Versions {
    let (times, seqs, values) = (random_integers(rng, count), random_integers(rng, count), random_values(rng, count));
    let mut versions = Versions::default();
    for at in 0..count {
        head.put("m", labels, times[at], values[at], seqs[at] as u64);
        versions.push(times[at], values[at], seqs[at] as u64);
    }
    versions.sort();
    versions
}
