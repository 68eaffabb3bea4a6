//! The export to Parquet files.
