//! Results of reads over raw and derived tables.

mod derived_rows;
mod predicates;
mod property;
mod warnings;
