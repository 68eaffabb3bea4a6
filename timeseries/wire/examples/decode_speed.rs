//! Measures decompression and decoding of write requests: `cargo run --release -p series-wire --example decode_speed`.

use prost::encoding::{bytes, double, int64, uint32};
use series_model::Interner;
use series_wire::remote_write::{self, Version};
use series_wire::{Compression, Decoded, MAX_BODY_BYTES, influx};
use std::error::Error;
use std::time::{Duration, Instant};

const SAMPLES: usize = 2000;
const ROUNDS: usize = 300;
const LABELS: [&str; 9] = ["arch", "datacenter", "environment", "os", "rack", "region", "service", "team", "version"];

fn labels(host: usize) -> Vec<(String, String)> {
    let value = |index: usize| format!("{}-{}", "value".repeat(1 + index % 2), host * 7919 % (3 + index * index));
    let mut labels: Vec<_> = LABELS.iter().enumerate().map(|(index, name)| (name.to_string(), value(index))).collect();
    labels.insert(3, ("hostname".to_owned(), format!("host_{host}")));
    labels
}

fn field(number: u32, content: impl Into<Vec<u8>>) -> Vec<u8> {
    let mut out = Vec::new();
    bytes::encode(number, &content.into(), &mut out);
    out
}

fn remote_write_request(version: Version, per_host: usize) -> Vec<u8> {
    let (mut symbols, mut request) = (Interner::default(), Vec::new());
    for index in 0..SAMPLES {
        let pairs = [("__name__".to_owned(), format!("cpu_usage_{}", index % 10))].into_iter().chain(labels(index / per_host));
        let (mut series, mut sample) = (Vec::new(), Vec::new());
        if version == Version::V1 {
            series.extend(pairs.flat_map(|(name, value)| field(1, [field(1, name), field(2, value)].concat())));
        } else {
            let references: Vec<_> = pairs.flat_map(<[String; 2]>::from).map(|text| symbols.intern(&text)).collect();
            uint32::encode_packed(1, &references, &mut series);
        }
        double::encode(1, &(index as f64 / 100.0), &mut sample);
        int64::encode(2, &1_700_000_000_000, &mut sample);
        request.extend(field(if version == Version::V1 { 1 } else { 5 }, [series, field(2, sample)].concat()));
    }
    symbols.strings().iter().flat_map(|symbol| field(4, symbol)).chain(request).collect()
}

fn line(host: usize, per_host: usize) -> String {
    let tags: Vec<_> = labels(host).iter().map(|(name, value)| format!("{name}={value}")).collect();
    let fields: Vec<_> = (0..per_host).map(|index| format!("usage_{index}={host}.25")).collect();
    format!("cpu,{} {} 1700000000000000000\n", tags.join(","), fields.join(","))
}

/// Prints the median time per sample.
fn measure(protocol: &str, decode: impl Fn() -> series_wire::Result<Decoded>) -> series_wire::Result<()> {
    let mut times = [Duration::ZERO; ROUNDS];
    for time in &mut times {
        let start = Instant::now();
        assert_eq!(decode()?.batch.len(), SAMPLES);
        *time = start.elapsed();
    }
    times.sort();
    println!("  {protocol}: {:?}", times[ROUNDS / 2] / SAMPLES as u32);
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    for per_host in [10, 1] {
        println!("Samples per label set: {per_host}");
        for (name, version) in [("remote write 1.0", Version::V1), ("remote write 2.0", Version::V2)] {
            let body = snap::raw::Encoder::new().compress_vec(&remote_write_request(version, per_host))?;
            measure(name, || Compression::Snappy.decode(&body, MAX_BODY_BYTES, |request| remote_write::decode(request, version)))?;
        }
        let text: String = (0..SAMPLES / per_host).map(|host| line(host, per_host)).collect();
        let options = influx::Options { precision: influx::Precision::Nanos, now: 0, database: None };
        measure("line protocol", || influx::decode(text.as_bytes(), &options))?;
    }
    Ok(())
}
