//! The export to Redis.
