//! The export to ScyllaDB and Cassandra.
