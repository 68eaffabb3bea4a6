//! The export drivers of this binary.

use connector_api::export::TargetDriver;

/// The export driver of a URL scheme.
pub fn target(scheme: &str) -> Result<&'static dyn TargetDriver, String> {
    match scheme {
        "postgres" | "postgresql" => driver!("postgres", connector_postgres::ExportDriver),
        "cassandra" | "scylla" => driver!("cassandra", connector_cassandra::Driver),
        "redis" => driver!("redis", connector_redis::Driver),
        "kafka" => driver!("kafka", connector_kafka::ExportDriver),
        "s3" | "gs" | "az" | "file" => driver!("parquet", connector_parquet::Driver),
        _ => {
            Err(format!("an export cannot have the scheme '{scheme}': write postgres, cassandra, scylla, redis, kafka, s3, gs, az or file"))
        }
    }
}
