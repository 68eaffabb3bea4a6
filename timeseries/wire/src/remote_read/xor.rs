//! Prometheus's XOR chunk: a sample count, then Gorilla's delta-of-delta timestamps and XORed values in one bit stream.

use series_model::binary::{put_signed, put_varint};

/// The prefix, its length and the payload length of each size of delta-of-delta.
const TIME_BUCKETS: [(u64, u32, u32); 3] = [(0b10, 2, 14), (0b110, 3, 17), (0b1110, 4, 20)];

/// Appends a chunk of up to 65,535 samples with ascending times.
pub fn put_chunk(out: &mut Vec<u8>, samples: &[(i64, f64)]) {
    out.extend((samples.len() as u16).to_be_bytes());
    let Some((time, value)) = samples.first() else { return };
    put_signed(out, *time);
    out.extend(value.to_be_bytes());
    let (mut stream, mut previous_delta, mut zeros) = (BitStream::new(out), None, None);
    for (before, sample) in samples.iter().zip(&samples[1..]) {
        let delta = sample.0 - before.0;
        match previous_delta.replace(delta) {
            None => put_varint(stream.out, delta as u64),
            Some(previous) => stream.put_time(delta - previous),
        }
        stream.put_value(sample.1.to_bits() ^ before.1.to_bits(), &mut zeros);
    }
    stream.finish();
}

pub struct BitStream<'a> {
    out: &'a mut Vec<u8>,
    pending: u128,
    pending_bits: u32,
}

impl<'a> BitStream<'a> {
    pub fn new(out: &'a mut Vec<u8>) -> Self {
        Self { out, pending: 0, pending_bits: 0 }
    }

    /// Completes the last byte.
    pub fn finish(mut self) {
        self.put(0, 7);
    }

    /// Appends the low `count` bits, the highest first.
    pub fn put(&mut self, bits: u64, count: u32) {
        self.pending = self.pending << count | u128::from(bits) & ((1 << count) - 1);
        self.pending_bits += count;
        while self.pending_bits >= 8 {
            self.pending_bits -= 8;
            self.out.push((self.pending >> self.pending_bits) as u8);
        }
    }

    fn put_time(&mut self, change: i64) {
        if change == 0 {
            return self.put(0, 1);
        }
        let fits = |bits: u32| -(1 << (bits - 1)) < change && change <= 1 << (bits - 1);
        let (prefix, prefix_bits, bits) = TIME_BUCKETS.into_iter().find(|bucket| fits(bucket.2)).unwrap_or((0b1111, 4, 64));
        self.put(prefix, prefix_bits);
        self.put(change as u64, bits);
    }

    /// `zeros` are the leading and trailing zeros that the values of this column currently omit.
    pub fn put_value(&mut self, xor: u64, zeros: &mut Option<(u32, u32)>) {
        if xor == 0 {
            return self.put(0, 1);
        }
        let own = (xor.leading_zeros().min(31), xor.trailing_zeros());
        let reused = zeros.filter(|zeros| own.0 >= zeros.0 && own.1 >= zeros.1);
        let (leading, trailing) = *zeros.insert(reused.unwrap_or(own));
        let significant = 64 - leading - trailing;
        if reused.is_some() {
            self.put(0b10, 2);
        } else {
            self.put(0b11, 2);
            self.put(leading.into(), 5);
            // The format writes 64 as 0.
            self.put(significant.into(), 6);
        }
        self.put(xor >> trailing, significant);
    }
}
