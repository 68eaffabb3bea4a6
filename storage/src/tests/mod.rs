//! Tests of the whole engine, each named after the rule that it keeps.

mod aggregates;
mod arrow;
mod cached;
mod changes;
mod clean;
mod clones;
mod commit;
mod compaction;
mod conditional;
mod damage;
mod derived;
mod faults;
mod golden;
mod groups;
mod harness;
mod ingest;
mod latency;
mod log;
mod model;
mod mutated;
mod range_deletes;
mod reads;
mod recovery;
mod room;
mod slices;
mod staged_sstables;

pub(crate) use golden::golden;
