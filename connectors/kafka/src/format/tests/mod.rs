//! Tests of the decoders, without a broker. The bytes follow the specifications of Avro and Protobuf.

mod avro;
mod decoder;
mod protobuf;

/// Every prefix of a message, and the message with each value of each byte.
fn mutations(message: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..message.len()).flat_map(move |at| {
        (0..=u8::MAX).map(move |byte| [&message[..at], &[byte], &message[at + 1..]].concat()).chain([message[..at].to_vec()])
    })
}
