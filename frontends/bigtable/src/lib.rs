//! The Bigtable data and table admin APIs.
