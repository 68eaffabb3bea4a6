//! Prometheus remote write and read, and InfluxDB line protocol.
