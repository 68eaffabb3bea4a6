//! What a small change costs the tables that are derived from it, however much there is beside it.

mod bars;
mod events;
mod followed;
mod grown;
mod million;
mod runs;

use crate::machine;
use anyhow::Result;
use bars::Bars;
use clap::Args;
use grown::History;
use std::path::Path;

/// Sizes of the measurement.
#[derive(Clone, Debug, Args)]
pub struct Sizes {
    /// Days of history after which a change is measured.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 10, 100])]
    days: Vec<u32>,
    /// Users of that history, each with one event a day.
    #[arg(long, default_value_t = 2_000)]
    users: u32,
    /// Windows that are built at once, each with one row; and rows that are loaded under definitions.
    #[arg(long, default_value_t = 1_000_000)]
    windows: u32,
}

/// Measures all of it and reports.
///
/// # Errors
/// If something does not work, and a missed bar.
pub fn run(dir: &Path, stele: &Path, sizes: &Sizes) -> Result<()> {
    println!("{}", machine::describe());
    let mut bars = Bars::default();
    let grown = grown::run(&dir.join("grown"), History { stele, users: sizes.users.into() }, &sizes.days, &mut bars);
    bars.done("a growing history", grown);
    let million = million::run(&dir.join("million"), stele, sizes.windows, &mut bars);
    bars.done("many windows", million);
    let followed = followed::run(&dir.join("followed"), stele, sizes.windows);
    bars.done("new rows that are followed", followed);
    bars.end()
}
