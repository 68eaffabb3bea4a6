//! Stored data and the API surface of earlier releases.
