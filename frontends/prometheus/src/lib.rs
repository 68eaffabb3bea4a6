//! The Prometheus and InfluxDB HTTP APIs.
