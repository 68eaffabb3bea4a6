//! Body buffering: receives a whole request body within the memory budget, and optionally acquires its write permit.

use super::concurrency_limiter::WritePermit;
use super::controller::Admission;
use super::upload::Upload;
use axum::body::Body;
use bytes::Bytes;
use common::{Error, Result, limits};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// Smaller chunks are copied and joined. Each would otherwise pin a read buffer many times its size.
const SMALL_PIECE_BYTES: usize = 4 << 10;

/// The memory reservation and the write permit of one body. Both are released on drop.
pub struct BodyPermit {
    _body: Option<OwnedSemaphorePermit>,
    _rows: WritePermit,
}

/// Receives a body as [`receive`] does, then waits for a write permit.
///
/// # Errors
/// Those of [`receive`], and `ResourceExhausted` if no permit is available in time.
pub async fn take(body: Body, admission: &Admission, length: impl Fn(&[Bytes]) -> Option<usize>) -> Result<(Vec<Bytes>, BodyPermit)> {
    let arrived_at = Instant::now();
    let (pieces, room) = receive(body, admission, length).await?;
    let rows = admission.acquire(pieces.iter().map(Bytes::len).sum(), arrived_at).await?;
    Ok((pieces, BodyPermit { _body: room, _rows: rows }))
}

/// Receives a whole body, and holds room only for the bytes that have arrived. `length` may tell the announced length from the first
/// pieces, so that a body that cannot fit is rejected early.
///
/// # Errors
/// `ResourceExhausted` if there is no room; `DeadlineExceeded` if the client is too slow; `InvalidArgument` if the body breaks off, or is
/// longer than announced or allowed.
pub async fn receive(
    body: Body,
    admission: &Admission,
    length: impl Fn(&[Bytes]) -> Option<usize>,
) -> Result<(Vec<Bytes>, Option<OwnedSemaphorePermit>)> {
    let mut upload = Upload::new(body);
    let (mut pieces, mut room, mut announced) = (Vec::new(), None, None);
    while let Some(piece) = upload.next(room.is_some().then_some(admission)).await? {
        append(&mut pieces, piece);
        let (bytes, is_new) = (upload.received() as usize, announced.is_none());
        announced = announced.or_else(|| length(&pieces));
        let whole = announced.unwrap_or(bytes);
        check(bytes, whole)?;
        let fits = if is_new { admission.check_room(room.as_ref(), whole) } else { Ok(()) };
        if let Err(refused) = fits.and_then(|()| admission.hold(&mut room, bytes)) {
            drop((pieces, room));
            upload.discard().await;
            return Err(refused);
        }
    }
    Ok((pieces, room))
}

fn append(pieces: &mut Vec<Bytes>, piece: Bytes) {
    if piece.len() >= SMALL_PIECE_BYTES {
        return pieces.push(piece);
    }
    let before = pieces.pop_if(|last| last.len() < SMALL_PIECE_BYTES).unwrap_or_default();
    pieces.push([before, piece].concat().into());
}

fn check(bytes: usize, whole: usize) -> Result<()> {
    let most = limits::MAX_RPC_MESSAGE_BYTES;
    if whole > most {
        return Err(Error::invalid(format!("a request of {whole} bytes; at most {most} are allowed: send it in parts")));
    }
    if bytes > whole {
        return Err(Error::invalid(format!("the request body is longer than its declared {whole} bytes")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;
    use futures::{FutureExt, StreamExt, stream};
    use std::convert::Infallible;

    const KIB: usize = 1 << 10;

    /// So many pieces of a KiB.
    fn body(pieces: usize) -> Body {
        Body::from_stream(stream::iter((0..pieces).map(|_| Ok::<_, Infallible>(Bytes::from_static(&[7; KIB])))))
    }

    #[tokio::test]
    async fn a_body_that_does_not_say_its_length_holds_what_has_come() {
        let admission = Admission::of(100 * KIB);
        let (pieces, held) = take(body(60), &admission, |_| None).await.unwrap();
        assert_eq!(pieces.concat().len(), 60 * KIB);
        let refused = async |body, length| take(body, &admission, |_| length).await.map(drop).unwrap_err().kind;
        assert_eq!(refused(body(60), None).await, ErrorKind::ResourceExhausted);
        assert_eq!(refused(body(1), Some(60 * KIB)).await, ErrorKind::ResourceExhausted);
        drop(held);
        assert_eq!(refused(body(2), Some(KIB)).await, ErrorKind::InvalidArgument);
        assert_eq!(refused(body(1), Some(limits::MAX_RPC_MESSAGE_BYTES + 1)).await, ErrorKind::InvalidArgument);
        // Alone, one may be larger than all that may be held.
        drop(take(body(200), &admission, |_| None).await.unwrap());
    }

    /// A body that stops after so many KiB.
    fn stalled(pieces: usize) -> Body {
        Body::from_stream(body(pieces).into_data_stream().chain(stream::pending()))
    }

    #[tokio::test]
    async fn a_stalled_body_holds_only_what_has_arrived() {
        let admission = Admission::of(100 * KIB);
        let mut waiting = Box::pin(take(stalled(1), &admission, |_| Some(99 * KIB)));
        assert!((&mut waiting).now_or_never().is_none());
        drop(take(body(90), &admission, |_| Some(90 * KIB)).await.unwrap());
    }

    #[tokio::test]
    async fn a_stalled_body_gives_up_its_room_when_another_needs_it() {
        let admission = Admission::of(100 * KIB);
        let mut waiting = Box::pin(take(stalled(90), &admission, |_| Some(99 * KIB)));
        assert!((&mut waiting).now_or_never().is_none());
        let retrying = async {
            while take(body(50), &admission, |_| Some(50 * KIB)).await.is_err() {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        let (preempted, ()) = tokio::join!(waiting, retrying);
        assert_eq!(preempted.map(drop).unwrap_err().kind, ErrorKind::ResourceExhausted);
    }
}
