//! TODO-DOC

pub(crate) mod outbox;
pub(crate) mod webhook;
