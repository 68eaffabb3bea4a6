//! Tests of the whole engine, each named after the rule that it keeps.

mod aggregates;
mod cached;
mod changes;
mod clones;
mod commit;
mod compaction;
mod conditional;
mod damage;
mod derived;
mod faults;
mod golden;
mod harness;
mod ingest;
mod latency;
mod model;
mod mutated;
mod range_deletes;
mod reads;
mod recovery;
mod scans;
mod slices;
mod staged_sstables;
mod wal;

pub(crate) use golden::golden;
