//! Results of reads over raw and derived tables.
