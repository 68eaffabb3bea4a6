//! The time zone of a definition. It is a clause of the compiled SQL, so that it reaches every planner of that text.

use crate::traversal::VisitMut;
use datafusion::common::{Result, plan_err};
use datafusion::sql::sqlparser::ast::{Expr, Query, VisitorMut};
use std::ops::ControlFlow;

const SETTING: &str = "$time_zone";

/// A query that gives this zone to any statement that contains it.
#[must_use]
pub fn in_zone(sql: &str, zone: &str) -> String {
    format!("({sql}\n) SETTINGS \"{SETTING}\" = '{}'", zone.replace('\'', "''"))
}

/// Removes the clause, and returns its zone.
pub(crate) fn take_zone(query: &mut Query) -> Result<Option<String>> {
    let mut found = Zone(None);
    if query.visit(&mut found).is_break() { plan_err!("SETTINGS is not supported: use SET") } else { Ok(found.0) }
}

struct Zone(Option<String>);

impl VisitorMut for Zone {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for setting in query.settings.take().into_iter().flatten() {
            match setting.value {
                Expr::Value(zone) if setting.key.value == SETTING => self.0 = zone.into_string(),
                _ => return ControlFlow::Break(()),
            }
        }
        ControlFlow::Continue(())
    }
}
