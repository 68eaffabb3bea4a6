//! The choice of a run's refresh method: a delta, the recomputation of some rows, or a rebuild.
//!
//! | The table | Method |
//! |---|---|
//! | Is small, or cannot have deltas | Some keys if they follow from the changes, else a rebuild. It keeps no state. |
//! | Has valid state | A delta. If that would cost more, or is abandoned, a rebuild with state. |
//! | Lacks valid state | Some keys, until those runs have cost as much as a rebuild. Otherwise a rebuild with state. |
//!
//! In a table with windows, the state of each window is valid by itself, and a rebuild recomputes only the run's windows.

use super::policy::{Costs, Mode};
use super::reason::Reason;

/// What a run does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// It computes the changes of the result from those of the inputs.
    Delta,
    /// It evaluates the SQL for some rows, and replaces them.
    Recompute(Scope, Reason),
}

/// The rows that a run recomputes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Those that new input rows append.
    NewRows,
    /// Those whose declared key, or its first part, a change can reach.
    DeclaredKeys,
    /// The same, or those of an inferred key.
    AnyKeys,
    /// All rows of the table, or of the run's windows.
    All,
    /// The same, and the state for later deltas.
    AllWithState,
}

/// All that the choice depends on. A plan that proves impossible adds its reason, and the run is planned again.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The sizes of the inputs and of a rebuild.
    pub costs: Costs,
    /// Why the run can leave no state, whatever that costs.
    pub obstacle: Option<Reason>,
    /// Why it is due, if more than the changes since its cursors make it so.
    pub forced: Option<Reason>,
    /// The table appends the rows that new input rows give.
    pub appends: bool,
    /// The stored rows lack only some columns, which cost less than the state.
    pub adds_columns: bool,
    /// See [`Reason::WideRowKey`].
    pub has_wide_row_key: bool,
    /// The state is valid at the cursors, for all windows of the run.
    pub has_state: bool,
    /// Why [`Plan::Delta`] was given up.
    pub no_delta: Option<Reason>,
    /// Why the rows that the changes reach were not found.
    pub no_subset: Option<Reason>,
}

/// The cheapest plan that the facts allow.
#[must_use]
pub fn plan(facts: &Facts) -> Plan {
    match (why_stateless(facts), &facts.no_delta) {
        (Some(why), _) => without_state(facts, why),
        (None, None) if facts.has_state => Plan::Delta,
        (None, None) if facts.forced.is_none() && facts.no_subset.is_none() && facts.costs.prefers_keys() => {
            Plan::Recompute(Scope::DeclaredKeys, Reason::NoState)
        }
        (None, why) => Plan::Recompute(Scope::AllWithState, why.clone().or_else(|| facts.forced.clone()).unwrap_or(Reason::NoState)),
    }
}

fn why_stateless(facts: &Facts) -> Option<Reason> {
    match facts.costs.mode {
        _ if facts.obstacle.is_some() => facts.obstacle.clone(),
        Mode::Keys | Mode::Whole => Some(Reason::Test),
        Mode::Cost if facts.costs.is_small() => Some(Reason::Small),
        Mode::Cost if facts.adds_columns => Some(Reason::Routine),
        Mode::Cost if facts.has_wide_row_key => Some(Reason::WideRowKey),
        Mode::Cost | Mode::Delta => None,
    }
}

fn without_state(facts: &Facts, why: Reason) -> Plan {
    let scope = match why {
        _ if facts.no_subset.is_some() => Scope::All,
        _ if facts.appends => Scope::NewRows,
        _ if facts.costs.mode == Mode::Whole => Scope::All,
        Reason::Small | Reason::Routine => Scope::DeclaredKeys,
        _ => Scope::AnyKeys,
    };
    Plan::Recompute(scope, facts.no_subset.clone().or_else(|| facts.forced.clone()).unwrap_or(why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Plan::{Delta, Recompute};

    fn large() -> Facts {
        let costs = Costs::new(Mode::Cost, None, 10_000_000);
        Facts {
            costs,
            obstacle: None,
            forced: None,
            appends: false,
            adds_columns: false,
            has_wide_row_key: false,
            has_state: true,
            no_delta: None,
            no_subset: None,
        }
    }

    #[test]
    fn a_large_table_applies_deltas_and_rebuilds_its_state_when_one_fails() {
        let repair = Reason::Repair("a count is negative".into());
        assert_eq!(plan(&large()), Delta);
        assert_eq!(plan(&Facts { no_delta: Some(repair.clone()), ..large() }), Recompute(Scope::AllWithState, repair));
    }

    #[test]
    fn a_table_without_state_recomputes_keys_until_they_have_cost_a_rebuild() {
        let (mut facts, backfill) = (Facts { has_state: false, ..large() }, Reason::Forced("backfill".into()));
        assert_eq!(plan(&facts), Recompute(Scope::DeclaredKeys, Reason::NoState));
        assert_eq!(plan(&Facts { forced: Some(backfill.clone()), ..facts.clone() }), Recompute(Scope::AllWithState, backfill));
        facts.costs.rows_since_rebuild = facts.costs.rebuild_rows;
        assert_eq!(plan(&facts), Recompute(Scope::AllWithState, Reason::NoState));
    }

    #[test]
    fn a_small_table_keeps_no_state_unless_it_asks_for_deltas() {
        let small = |mode| plan(&Facts { costs: Costs::new(mode, None, 10), ..large() });
        assert_eq!((small(Mode::Cost), small(Mode::Delta)), (Recompute(Scope::DeclaredKeys, Reason::Small), Delta));
    }

    #[test]
    fn no_plan_is_chosen_again_after_it_has_failed() {
        for (mode, bits) in
            [Mode::Cost, Mode::Delta, Mode::Keys, Mode::Whole].into_iter().flat_map(|mode| (0..512).map(move |bits| (mode, bits)))
        {
            let [is_large, appends, adds_columns, has_wide_row_key, has_state, reasons @ ..] =
                std::array::from_fn::<_, 9, _>(|at| (bits >> at) & 1 == 1);
            let [obstacle, forced, no_delta, no_subset] = reasons.map(|is_set| is_set.then_some(Reason::Test));
            let costs = Costs::new(mode, None, if is_large { 10_000_000 } else { 10 });
            let facts = Facts { costs, obstacle, forced, appends, adds_columns, has_wide_row_key, has_state, no_delta, no_subset };
            let is_possible = match plan(&facts) {
                Delta => has_state && facts.no_delta.is_none() && facts.obstacle.is_none(),
                Recompute(Scope::AllWithState, _) => facts.obstacle.is_none(),
                Recompute(scope, _) => scope == Scope::All || facts.no_subset.is_none(),
            };
            assert!(is_possible, "{facts:?}");
        }
    }
}
