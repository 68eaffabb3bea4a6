//! The MongoDB source.
