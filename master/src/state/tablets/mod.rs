//! TODO-DOC

pub(super) mod assignment;
pub(super) mod fences;
pub(super) mod pins;
pub(super) mod presplit;
pub(super) mod procedures;
pub(super) mod servers;
pub(super) mod tablet_gc;
