//! Opt-out guard: fails the runs of a definition that was compiled before its source got an opt-out.
//!
//! A rollback, a partial apply or an old environment can leave such a definition deployed.

use crate::run_spec::RunSpec;
use common::{Error, Result};
use protocol::environment;

/// Checks that the definition reads the opt-out table of each source from which it is not exempt.
pub(super) fn check(work: &RunSpec) -> Result<()> {
    let artifact = &work.artifact;
    let reads = |name: &str| artifact.inputs.iter().any(|input| environment::split(&input.name).1 == name);
    for input in &work.inputs {
        let Some(subject) = &input.table.spec.subject else { continue };
        if subject.opt_out.as_deref().is_none_or(reads) {
            continue;
        }
        let purpose = derived::definition::parse(&artifact.file, &artifact.yaml).ok().and_then(|definition| definition.purpose);
        if subject.opt_out_for(purpose.as_deref()).is_some() {
            let (name, source) = (&work.table.name, &input.table.name);
            return Err(Error::invalid(format!("table '{name}' was deployed without the opt-out of '{source}': apply the project again")));
        }
    }
    Ok(())
}
