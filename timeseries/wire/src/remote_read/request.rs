//! Decodes a `ReadRequest`. Of its hints, only the one of a series listing is read.

use crate::error::{Error, Result};
use crate::protobuf::{Malformed, Message};
use series_model::{InclusiveTimeRange, MatchOp, Matcher};

/// The limit on a request, before and after decompression.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;
const MAX_QUERIES: usize = 32;
/// Over all queries. Each may compile a regular expression.
const MAX_MATCHERS: usize = 128;

/// The encoding of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseType {
    /// One Snappy-compressed message with plain samples.
    Samples,
    /// A sequence of checksummed frames with XOR chunks.
    Chunks,
}

/// One selection of series.
#[derive(Debug)]
pub struct Query {
    /// The conditions that a series must all meet.
    pub matchers: Vec<Matcher>,
    /// Every microsecond of the requested milliseconds.
    pub times: InclusiveTimeRange,
    /// Whether the client only lists the series, and ignores their samples.
    pub is_listing: bool,
}

/// A remote read request.
#[derive(Debug)]
pub struct Request {
    /// Each has its own result.
    pub queries: Vec<Query>,
    /// The first known one of the types that the client accepts.
    pub response_type: ResponseType,
}

impl Request {
    /// Decodes an uncompressed request.
    pub fn decode(request: &[u8]) -> Result<Self> {
        let (mut request, mut queries, mut accepted, mut matchers) = (Message(request), Vec::new(), Vec::new(), 0);
        while let Some((number, value)) = request.field()? {
            match number {
                1 if queries.len() == MAX_QUERIES => return Err(Error::too_large(MAX_QUERIES, "queries")),
                1 => queries.push(query(Message(value.bytes()?), &mut matchers)?),
                2 => value.for_each_integer(|response_type| accepted.push(response_type))?,
                _ => {}
            }
        }
        let response_type = match accepted.iter().find(|response_type| **response_type <= 1) {
            Some(1) => ResponseType::Chunks,
            None if !accepted.is_empty() => {
                return Err(Error::Malformed("no accepted response type is supported: accept SAMPLES or STREAMED_XOR_CHUNKS".to_owned()));
            }
            _ => ResponseType::Samples,
        };
        Ok(Self { queries, response_type })
    }
}

fn query(mut message: Message<'_>, all_matchers: &mut usize) -> Result<Query> {
    let (mut start, mut end, mut matchers, mut is_listing) = (0, 0, Vec::new(), false);
    while let Some((number, value)) = message.field()? {
        match number {
            1 => start = value.integer()?.saturating_mul(1000),
            2 => end = value.integer()?.saturating_mul(1000),
            3 if *all_matchers + matchers.len() == MAX_MATCHERS => return Err(Error::too_large(MAX_MATCHERS, "matchers")),
            3 => matchers.push(matcher(Message(value.bytes()?))?),
            4 => is_listing = hints_at_listing(Message(value.bytes()?))?,
            _ => {}
        }
    }
    *all_matchers += matchers.len();
    Ok(Query { matchers, times: InclusiveTimeRange::new(start, end.saturating_add(999)), is_listing })
}

fn hints_at_listing(mut hints: Message<'_>) -> Result<bool> {
    const FUNCTION: &[u8] = b"series";
    while let Some((number, value)) = hints.field()? {
        if number == 2 {
            return Ok(value.bytes()? == FUNCTION);
        }
    }
    Ok(false)
}

fn matcher(mut message: Message<'_>) -> Result<Matcher> {
    const OPERATORS: [MatchOp; 4] = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
    let (mut op, mut name, mut pattern) = (MatchOp::Equal, "", "");
    while let Some((number, value)) = message.field()? {
        let text = || str::from_utf8(value.bytes()?).map_err(|_| Malformed);
        match number {
            1 => op = *OPERATORS.get(value.integer()? as usize).ok_or(Malformed)?,
            2 => name = text()?,
            3 => pattern = text()?,
            _ => {}
        }
    }
    Matcher::new(name, op, pattern).map_err(|e| Error::Malformed(e.to_string()))
}
