//! The generated pages in `docs/reference` equal what `docs/generate.py` makes from the built binary.

use super::repository;
use crate::support::{Finished, cpu, skipped, stele};
use std::process::Command;

#[test]
fn generated_pages_are_up_to_date() {
    if Command::new("python3").arg("--version").output().is_err() {
        return skipped("generated_pages_are_up_to_date", "python3 is not installed");
    }
    cpu::normal();
    Finished::of(Command::new("python3").arg(repository().join("docs/generate.py")).arg("--check").arg(stele().get_program())).ok();
}
