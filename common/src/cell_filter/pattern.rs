//! Regular expressions in RE2 syntax that match whole byte strings. They are translated for the `regex` crate, and cached.

use crate::{Error, Result};
use bytes::Bytes;
use parking_lot::Mutex;
use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// The compiled size up to which a pattern is not [large](Pattern::is_large).
const SMALL_PROGRAM_BYTES: usize = 16 << 10;
const MAX_PROGRAM_BYTES: usize = 2 << 20;
/// A full cache is emptied.
const MAX_CACHED_PATTERNS: usize = 256;

/// Small patterns by their source.
static CACHE: LazyLock<Mutex<HashMap<Vec<u8>, Arc<Regex>>>> = LazyLock::new(Mutex::default);

/// A compiled pattern. It is serialized as its source.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Bytes", into = "Bytes")]
pub struct Pattern {
    source: Bytes,
    matcher: Matcher,
}

#[derive(Clone, Debug)]
enum Matcher {
    Literal(Vec<u8>),
    Small(Arc<Regex>),
    Large(Regex),
}

impl Pattern {
    /// Whether all of `text` matches.
    #[must_use]
    pub fn matches(&self, text: &[u8]) -> bool {
        match &self.matcher {
            Matcher::Literal(literal) => literal == text,
            Matcher::Small(regex) => regex.is_match(text),
            Matcher::Large(regex) => regex.is_match(text),
        }
    }

    /// Whether it takes more than 16 KiB when compiled.
    #[must_use]
    pub fn is_large(&self) -> bool {
        matches!(self.matcher, Matcher::Large(_))
    }

    pub(super) fn literal(&self) -> Option<&[u8]> {
        if let Matcher::Literal(literal) = &self.matcher { Some(literal) } else { None }
    }
}

impl TryFrom<Bytes> for Pattern {
    type Error = Error;

    fn try_from(source: Bytes) -> Result<Self> {
        let invalid = |e: Error| e.context(format!("invalid RE2 pattern '{}'", source.escape_ascii()));
        let matcher = literal(&source).map_or_else(|| compile(&source).map_err(invalid), |literal| Ok(Matcher::Literal(literal)))?;
        Ok(Self { source, matcher })
    }
}

impl From<Pattern> for Bytes {
    fn from(pattern: Pattern) -> Self {
        pattern.source
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for Pattern {}

/// The only string that a pattern without operators matches.
fn literal(source: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = source.strip_prefix(b"^").unwrap_or(source).iter().copied();
    let mut out = Vec::with_capacity(source.len());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => out.push(bytes.next().filter(|escaped| !escaped.is_ascii_alphanumeric())?),
            b'$' if bytes.len() == 0 => {}
            _ if b".+*?()|[{^$".contains(&byte) => return None,
            _ => out.push(byte),
        }
    }
    Some(out)
}

fn compile(source: &[u8]) -> Result<Matcher> {
    if let Some(regex) = CACHE.lock().get(source) {
        return Ok(Matcher::Small(regex.clone()));
    }
    let text = Translator { rest: source, out: String::new() }.translate()?;
    let build = |bytes| RegexBuilder::new(&text).unicode(false).size_limit(bytes).dfa_size_limit(2 * bytes).build();
    let Ok(regex) = build(SMALL_PROGRAM_BYTES).map(Arc::new) else {
        // The earlier lines of the error quote the translated pattern.
        let reason = |e: regex::Error| Error::invalid(e.to_string().lines().last().unwrap_or_default().trim_start_matches("error: "));
        return build(MAX_PROGRAM_BYTES).map(Matcher::Large).map_err(reason);
    };
    let mut cache = CACHE.lock();
    if cache.len() >= MAX_CACHED_PATTERNS {
        cache.clear();
    }
    cache.insert(source.to_vec(), regex.clone());
    Ok(Matcher::Small(regex))
}

/// Rewrites the constructs that RE2 and the `regex` crate read differently.
struct Translator<'a> {
    rest: &'a [u8],
    out: String,
}

impl<'a> Translator<'a> {
    fn translate(mut self) -> Result<String> {
        let mut depth = 0_usize;
        while let Some(byte) = self.next() {
            match byte {
                b'\\' => self.escape()?,
                b'[' => self.class()?,
                b'{' if !self.is_at_repetition() => self.push_literal(byte),
                _ => self.push(byte),
            }
            // A surplus parenthesis would close the group that anchors the pattern.
            depth += usize::from(byte == b'(');
            depth = depth.checked_sub(usize::from(byte == b')')).ok_or_else(|| Error::invalid("unopened group"))?;
        }
        Ok(format!(r"\A(?:{})\z", self.out))
    }

    fn next(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn skip(&mut self, prefix: &[u8]) -> bool {
        self.rest.strip_prefix(prefix).inspect(|rest| self.rest = rest).is_some()
    }

    /// Consumes the input through `end`, and returns what precedes that.
    fn take_until(&mut self, end: &[u8]) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at(self.rest.windows(end.len()).position(|window| window == end)?);
        self.rest = &rest[end.len()..];
        Some(taken)
    }

    fn push(&mut self, byte: u8) {
        if byte.is_ascii() { self.out.push(char::from(byte)) } else { self.push_literal(byte) }
    }

    fn push_literal(&mut self, byte: u8) {
        self.out.push_str(&format!(r"\x{byte:02X}"));
    }

    fn push_code(&mut self, digits: &[u8], radix: u32) -> Result<()> {
        let byte = str::from_utf8(digits).ok().and_then(|digits| u8::from_str_radix(digits, radix).ok());
        self.push_literal(byte.ok_or_else(|| Error::invalid("a character code must be a number below 256"))?);
        Ok(())
    }

    /// Whether `n}`, `n,}` or `n,m}` follows. Any other brace is a literal in RE2.
    fn is_at_repetition(&self) -> bool {
        let mut others = self.rest.iter().filter(|byte| !byte.is_ascii_digit());
        self.rest.first().is_some_and(u8::is_ascii_digit)
            && matches!((others.next(), others.next()), (Some(b'}'), _) | (Some(b','), Some(b'}')))
    }

    fn escape(&mut self) -> Result<()> {
        let octal = self.rest.iter().take(3).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
        if octal > 1 || self.rest.starts_with(b"0") {
            let digits = self.rest.split_off(..octal).unwrap_or_default();
            return self.push_code(digits, 8);
        }
        if self.skip(b"x{") {
            let digits = self.take_until(b"}").unwrap_or_default();
            return self.push_code(digits, 16);
        }
        match self.next().ok_or_else(|| Error::invalid("trailing backslash"))? {
            b'C' => self.out.push_str(r"[\x00-\xFF]"),
            b's' => self.out.push_str(r"[\t\n\f\r ]"),
            b'S' => self.out.push_str(r"[^\t\n\f\r ]"),
            b'Q' => {
                let quoted = self.take_until(br"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
                quoted.iter().for_each(|byte| self.push_literal(*byte));
            }
            byte if byte.is_ascii_alphanumeric() => self.out.extend(['\\', char::from(byte)]),
            byte => self.push_literal(byte),
        }
        Ok(())
    }

    /// RE2 has neither nested classes nor set operators.
    fn class(&mut self) -> Result<()> {
        let opening = if self.skip(b"^") { "[^" } else { "[" };
        self.out.push_str(opening);
        loop {
            let is_set = matches!(self.rest, [b'[', b':', ..] | [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W', ..]);
            self.class_item()?;
            if !is_set && !self.rest.starts_with(b"-]") && self.skip(b"-") {
                self.out.push('-');
                self.class_item()?;
            }
            if self.skip(b"]") {
                self.out.push(']');
                return Ok(());
            }
        }
    }

    fn class_item(&mut self) -> Result<()> {
        if self.rest.starts_with(b"[:")
            && let Some(name) = self.take_until(b":]")
        {
            name.iter().chain(b":]").for_each(|byte| self.push(*byte));
            return Ok(());
        }
        if let [b'\\', b'x', high, low, rest @ ..] = self.rest
            && *high != b'{'
        {
            self.rest = rest;
            return self.push_code(&[*high, *low], 16);
        }
        match self.next().ok_or_else(|| Error::invalid("unclosed character class"))? {
            b'\\' => self.escape()?,
            byte => self.push_literal(byte),
        }
        Ok(())
    }
}
