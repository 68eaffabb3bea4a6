use crate::admission::{self, Admission, BodyPermit};
use axum::body::Body;
use bytes::Bytes;
use common::Result;
use futures::stream;
use std::convert::Infallible;

/// Bytes before a message: whether it is compressed, and its length.
const PREFIX: usize = 5;
/// Bytes from which a message is checked before it is decoded. A smaller one decodes to less than 64 MiB.
const CHECKED_BYTES: usize = 1 << 20;

/// Takes in the one message of a call, and waits until its rows can go.
///
/// # Errors
/// `ResourceExhausted` if there is no room, `InvalidArgument` for what is not one message, and the error of `check`.
pub async fn take(body: Body, admission: &Admission, check: fn(&[u8]) -> Result<()>) -> Result<(Body, BodyPermit)> {
    let (mut pieces, held) = admission::take(body, admission, length).await?;
    let bytes = pieces.iter().map(Bytes::len).sum();
    if bytes >= CHECKED_BYTES {
        let checked = move || {
            let whole = Bytes::from(pieces.concat());
            check(&whole[PREFIX..]).map(|()| vec![whole])
        };
        pieces = admission::offload(bytes, checked).await?;
    }
    Ok((Body::from_stream(stream::iter(pieces.into_iter().map(Ok::<_, Infallible>))), held))
}

/// Bytes of a message with its prefix, once that is there.
fn length(pieces: &[Bytes]) -> Option<usize> {
    let head: Vec<u8> = pieces.iter().flatten().copied().take(PREFIX).collect();
    let &[_, a, b, c, d] = head.as_slice() else { return None };
    Some(PREFIX + u32::from_be_bytes([a, b, c, d]) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;

    /// A message of so many bytes, in pieces that cut its prefix in two.
    fn message(length: u32, sent: usize) -> Body {
        let whole: Vec<u8> = [&[0][..], &length.to_be_bytes(), &vec![7; sent]].concat();
        let pieces: Vec<_> = [&whole[..3], &whole[3..]].into_iter().map(|p| Ok::<_, Infallible>(Bytes::copy_from_slice(p))).collect();
        Body::from_stream(stream::iter(pieces))
    }

    #[tokio::test]
    async fn a_message_comes_whole_or_is_refused_by_its_length() {
        let admission = Admission::of(100 << 10);
        let (whole, held) = take(message(60 << 10, 60 << 10), &admission, |_| Ok(())).await.unwrap();
        assert_eq!(axum::body::to_bytes(whole, usize::MAX).await.unwrap().len(), PREFIX + (60 << 10));
        let refused = async |body| take(body, &admission, |_| Ok(())).await.map(drop).unwrap_err().kind;
        assert_eq!(refused(message(60 << 10, 10)).await, ErrorKind::ResourceExhausted);
        drop(held);
        drop(take(message(60 << 10, 60 << 10), &admission, |_| Ok(())).await.unwrap());
        assert_eq!(refused(message(4, 5)).await, ErrorKind::InvalidArgument);
        assert_eq!(refused(message(u32::MAX, 5)).await, ErrorKind::InvalidArgument);
    }
}
