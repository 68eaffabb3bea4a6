//! Exact keys, deletes and the order of writes.
