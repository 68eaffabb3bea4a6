//! Seeded property tests of the head, the file format and the version merge.
#![allow(clippy::unwrap_used)]

mod codecs;
mod composites;
mod format;
mod rollups;
mod selects;
mod support;
mod versions;
