use super::*;
use prost::encoding::{bytes, double, int64, uint32};
use rand::prelude::*;
use series_model::{STALE_NAN, labels};

type Labels = Vec<(String, String)>;
type TestSeries = (Labels, Vec<(i64, f64)>);

fn field(number: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    bytes::encode(number, &content.as_ref().to_vec(), &mut out);
    out
}

fn sample_field((time, value): &(i64, f64)) -> Vec<u8> {
    let mut out = Vec::new();
    if value.to_bits() != 0 {
        double::encode(1, value, &mut out);
    }
    if *time != 0 {
        int64::encode(2, time, &mut out);
    }
    field(2, out)
}

fn label_fields(labels: &[(String, String)], version: Version, symbols: &mut Vec<String>, rng: &mut StdRng) -> Vec<u8> {
    if version == Version::V1 {
        return labels.iter().flat_map(|(name, value)| field(1, [field(1, name), field(2, value)].concat())).collect();
    }
    let (mut references, mut out) = (Vec::new(), Vec::new());
    for text in labels.iter().flat_map(|(name, value)| [name, value]) {
        symbols.push(text.clone());
        references.push(symbols.iter().position(|symbol| symbol == text).unwrap() as u32);
    }
    (if rng.random() { uint32::encode_packed } else { uint32::encode_repeated })(1, &references, &mut out);
    out
}

/// Uses the freedom of protobuf: labels may follow samples, and unknown fields may appear.
fn encode(series: &[TestSeries], version: Version, rng: &mut StdRng) -> Vec<u8> {
    let (mut symbols, mut out) = (Vec::new(), Vec::new());
    for (labels, samples) in series {
        let (early, late) = labels.split_at(rng.random_range(0..12).min(labels.len()));
        let [early, late] = [early, late].map(|labels| label_fields(labels, version, &mut symbols, rng));
        let message = [early, samples.iter().flat_map(sample_field).collect(), field(99, "unknown"), late].concat();
        out.extend(field(if version == Version::V1 { 1 } else { 5 }, message));
    }
    out.extend(symbols.iter().flat_map(|symbol| field(4, symbol)));
    out
}

fn random_series(rng: &mut StdRng) -> TestSeries {
    let long = "x".repeat(200);
    let mut labels = vec![("__name__".to_owned(), format!("m{}", rng.random_range(0..3)))];
    for _ in 0..rng.random_range(0..3) {
        let (name, value) = (*["A", "a", "b", "c", "", "__name__"].choose(rng).unwrap(), *["1", "é\"", "", &long].choose(rng).unwrap());
        labels.push((name.to_owned(), value.to_owned()));
    }
    if rng.random_bool(0.2) {
        labels.shuffle(rng);
    }
    let count = rng.random_range(0..4);
    let sample = |_| (*[0, -1, 1_700_000_000_000].choose(rng).unwrap(), *[5.0, 0.0, -0.0, STALE_NAN].choose(rng).unwrap());
    (labels, (0..count).map(sample).collect())
}

#[test]
fn every_sample_is_either_decoded_or_counted_as_rejected() {
    let rng = &mut StdRng::seed_from_u64(1);
    for version in [Version::V1, Version::V2].repeat(100) {
        let series: Vec<_> = (0..30).map(|_| random_series(rng)).collect();
        let (mut expected, mut invalid) = (Vec::new(), 0);
        for (mut pairs, samples) in series.clone() {
            let (_, name) = pairs.remove(pairs.iter().position(|pair| pair.0 == "__name__").unwrap());
            match labels::canonical(pairs) {
                Ok(labels) => {
                    expected.extend(samples.iter().map(|(time, value)| (format!("{name}{labels}"), time * 1000, value.to_bits())))
                }
                Err(_) => invalid += samples.len(),
            }
        }
        let Decoded { batch, rejected, .. } = decode(&encode(&series, version, rng), version).unwrap();
        let found: Vec<_> =
            batch.iter().map(|sample| ([sample.name, sample.labels].concat(), sample.time, sample.value.to_bits())).collect();
        assert_eq!((found, rejected.samples()), (expected, invalid));
    }
}

#[test]
fn a_damaged_request_yields_only_valid_series() {
    let rng = &mut StdRng::seed_from_u64(2);
    for version in [Version::V1, Version::V2].repeat(2000) {
        let mut request = encode(&[random_series(rng), random_series(rng)], version, rng);
        assert!(decode(&request[..request.len() - 1], version).is_err());
        *request.choose_mut(rng).unwrap() = rng.random();
        if let Ok(Decoded { batch, .. }) = decode(&request, version) {
            batch.iter().for_each(|sample| labels::check_series(sample.name, sample.labels).unwrap());
        }
    }
}

#[test]
fn invalid_references_reject_their_series() {
    for (references, reason) in [(&[1, 2, 2][..], "even number"), (&[1, 2, 2, 3], "reference 3 is outside"), (&[], "no metric name")] {
        let request = [field(4, ""), field(4, "__name__"), field(4, "m"), field(5, [field(1, references), field(2, "")].concat())];
        let Decoded { batch, rejected, .. } = decode(&request.concat(), Version::V2).unwrap();
        assert!(batch.is_empty() && rejected.to_string().contains(reason), "{rejected}");
    }
}

#[test]
fn the_expansion_of_symbols_is_bounded() {
    let request = [field(4, ""), field(4, "x".repeat(4000)), field(5, field(1, [1; 1000])).repeat(100)].concat();
    assert!(matches!(decode(&request, Version::V2), Err(Error::TooLarge(_))));
}

#[test]
fn the_content_type_selects_the_version() {
    for (header, version) in [
        ("", Some(Version::V1)),
        ("application/x-protobuf;proto=prometheus.WriteRequest", Some(Version::V1)),
        ("Application/X-Protobuf; Proto=\"io.prometheus.write.v2.Request\"", Some(Version::V2)),
        ("application/x-protobuf;proto=io.prometheus.write.v3.Request", None),
        ("application/json", None),
    ] {
        assert_eq!(Version::of_content_type(header).ok(), version, "{header}");
    }
}
