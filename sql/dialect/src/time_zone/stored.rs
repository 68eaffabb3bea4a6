//! The settings of a definition, such as its time zone. They are clauses of the compiled SQL, so they reach every planner of that text.

use crate::traversal::VisitMut;
use datafusion::common::{Result, plan_err};
use datafusion::sql::sqlparser::ast::{Expr, Query, VisitorMut};
use std::ops::ControlFlow;

const TIME_ZONE: &str = "$time_zone";
pub(crate) const EXACT_INTEGERS: &str = "$exact_integers";

#[derive(Default)]
pub(crate) struct Settings {
    pub zone: Option<String>,
    /// See [`crate::resolve::with_exact_integers`].
    pub has_exact_integers: bool,
}

/// A query that gives this zone to any statement that contains it.
#[must_use]
pub fn in_zone(sql: &str, zone: &str) -> String {
    with_setting(sql, TIME_ZONE, zone)
}

pub(crate) fn with_setting(sql: &str, name: &str, value: &str) -> String {
    format!("({sql}\n) SETTINGS \"{name}\" = '{}'", value.replace('\'', "''"))
}

/// Removes the clauses, and returns their values.
pub(crate) fn take_settings(query: &mut Query) -> Result<Settings> {
    let mut found = Settings::default();
    if query.visit(&mut found).is_break() { plan_err!("SETTINGS is not supported: use SET") } else { Ok(found) }
}

impl VisitorMut for Settings {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for setting in query.settings.take().into_iter().flatten() {
            match setting.value {
                Expr::Value(zone) if setting.key.value == TIME_ZONE => self.zone = zone.into_string(),
                _ if setting.key.value == EXACT_INTEGERS => self.has_exact_integers = true,
                _ => return ControlFlow::Break(()),
            }
        }
        ControlFlow::Continue(())
    }
}
