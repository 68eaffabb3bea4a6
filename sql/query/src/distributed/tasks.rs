//! The session setting that decides whether plans are distributed, and over how many tasks.

use common::{Error, Result};
use datafusion::execution::session_state::SessionState;
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::sync::Arc;

/// The most tasks of a stage. A shuffle opens a stream for each pair of tasks.
pub(super) const MAX_TASKS: usize = 128;
/// The environment variable that sets the default of a process and of its workers.
const VARIABLE: &str = "STELE_TEST_TASKS";

/// How the plans of a session are distributed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tasks {
    /// Statistics decide.
    #[default]
    Auto,
    /// Every plan runs in one process.
    Local,
    /// Every plan that can be distributed is, over the workers that [`Self::Auto`] would choose.
    Always,
    /// Every plan that can be distributed runs in this many tasks, at most 128. A worker may get several.
    Forced(NonZeroUsize),
}

impl Tasks {
    /// The setting in `STELE_TEST_TASKS`: 0 for [`Self::Local`], or a number of tasks. Without a valid one it is [`Self::Auto`].
    #[must_use]
    pub fn from_env() -> Self {
        let Ok(text) = std::env::var(VARIABLE) else { return Self::Auto };
        Self::parse(&text).unwrap_or_else(|| {
            tracing::warn!("{VARIABLE} '{text}' is ignored: write a number from 0 to {MAX_TASKS}");
            Self::Auto
        })
    }

    /// The setting of a statement that starts with `/*+ tasks(N) */`.
    pub(crate) fn from_hint(sql: &str) -> Result<Option<Self>> {
        let hint = sql.trim_start().strip_prefix("/*+").and_then(|hint| hint.trim_start().strip_prefix("tasks"));
        let Some(hint) = hint else { return Ok(None) };
        let count = hint.split_once("*/").and_then(|(hint, _)| hint.trim().strip_prefix('(')?.strip_suffix(')'));
        let advice = || Error::invalid(format!("invalid hint: write /*+ tasks(N) */ with N from 1 to {MAX_TASKS}, or 0 for one process"));
        count.and_then(Self::parse).map(Some).ok_or_else(advice)
    }

    fn parse(text: &str) -> Option<Self> {
        let count = text.trim().parse::<usize>().ok().filter(|count| *count <= MAX_TASKS)?;
        Some(NonZeroUsize::new(count).map_or(Self::Local, Self::Forced))
    }

    /// The setting of a session.
    #[must_use]
    pub fn of(session: &SessionState) -> Self {
        session.config().get_extension::<Self>().map_or(Self::Auto, |tasks| *tasks)
    }
}

/// Sets how the plans of this session are distributed. [`Tasks::Forced`] also applies on the fast path.
pub fn set_tasks(session: &mut SessionState, tasks: Tasks) {
    if Tasks::of(session) != tasks {
        session.config_mut().set_extension(Arc::new(tasks));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_hint_sets_the_tasks() {
        assert_eq!(Tasks::from_hint(" /*+ tasks(7) */ select 1").unwrap(), NonZeroUsize::new(7).map(Tasks::Forced));
        assert_eq!(Tasks::from_hint("/*+tasks (0)*/ select 1").unwrap(), Some(Tasks::Local));
        for other in ["select 1", "/* tasks(7) */ select 1", "/*+ index(t) */ select 1"] {
            assert_eq!(Tasks::from_hint(other).unwrap(), None);
        }
        for wrong in ["/*+ tasks(129) */", "/*+ tasks(-1) */", "/*+ tasks 2 */", "/*+ tasks(2)"] {
            assert!(Tasks::from_hint(wrong).unwrap_err().message.contains("from 1 to 128"), "{wrong}");
        }
    }
}
