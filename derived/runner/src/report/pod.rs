//! Pod status: what the API shows of a table's pod, and when a missing pod counts as a failure of the table.

use super::exchange::{Received, UPDATER_TIMEOUT};
use common::time::Micros;
use derived::due::Failure;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The pod of a table with `runner: pod`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PodStatus {
    /// `running`, `pending`, `oom_killed`, `evicted`, `failed`, `refused`, `unreported` (no controller has reported the pod) or
    /// `gateway` (the gateways run the table, because `pod_runners` is false).
    pub state: String,
    /// The pod's name, if a controller has reported it.
    pub name: Option<String>,
    /// The cause of the state. Null for a running pod.
    pub message: Option<String>,
    /// When the state began, or when the last failure happened.
    pub since: Option<String>,
}

impl PodStatus {
    fn without_pod(state: &str, message: &str) -> Self {
        Self { state: state.to_owned(), name: None, message: Some(message.to_owned()), since: None }
    }

    /// The status of a table that asks for a pod, in a gateway without `pod_runners`.
    pub(crate) fn in_gateway() -> Self {
        Self::without_pod("gateway", "runs in the gateways, as pod_runners is off")
    }

    /// The status of a table's pod, as the controller last reported it.
    pub(crate) fn of(table: &str, received: &Received) -> Self {
        let Some(pod) = received.pods.as_ref().and_then(|pods| pods.get(table)) else {
            return Self::without_pod("unreported", "no controller has reported its pod: check that `stele controller` is running");
        };
        Self {
            state: pod.state.as_str().to_owned(),
            name: Some(pod.pod.clone()),
            message: Some(pod.message.clone()).filter(|message| !message.is_empty()),
            since: Some(pod.since.to_rfc3339()),
        }
    }

    /// One line that names the pod, its state and the cause. `None` for a running pod.
    #[must_use]
    pub fn summary(&self) -> Option<String> {
        let message = self.message.as_ref()?;
        Some(self.name.as_ref().map_or_else(|| message.clone(), |name| format!("{}: {message} (pod {name})", self.state)))
    }
}

/// The failure of a table whose pod does not compute it. Readers then stop waiting for the table, and alerts are raised.
///
/// A pod's failure counts only if it happened after `progress_at`, the later of the table's last apply and its last publish.
pub(crate) fn outage(table: &str, progress_at: Micros, received: &Received) -> Option<Failure> {
    let summary = || PodStatus::of(table, received).summary();
    let pod = received.pods.as_ref().and_then(|pods| pods.get(table));
    if let Some(pod) = pod.filter(|pod| pod.state.is_failure() && pod.since > progress_at) {
        return Some(Failure::without_runner(pod.since, summary().unwrap_or_default()));
    }
    let since = received.silent_since(table)?;
    let silent = || format!("its updater has not reported for {} s: check the log of its pod", UPDATER_TIMEOUT.as_secs());
    Some(Failure::without_runner(since, summary().unwrap_or_else(silent)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::rpc::master::{PodReport, PodState, TableReport};

    fn at(seconds: i64) -> Micros {
        Micros(seconds * 1_000_000)
    }

    fn exchange(before: &Received, seconds: i64, state: Option<PodState>, updater_reports: bool) -> Received {
        let pod = |state| vec![PodReport { table: "a.x".into(), pod: "p".into(), state, message: "why".into(), since: at(100) }];
        let report = updater_reports.then(|| TableReport { name: "a.x".into(), ..TableReport::default() });
        before.after(&["a.x".to_owned()], report.into_iter().collect(), state.map(pod), at(seconds))
    }

    #[test]
    fn a_failed_pod_fails_its_table_until_the_table_publishes_or_is_changed() {
        let received = exchange(&Received::default(), 101, Some(PodState::OomKilled), true);
        assert_eq!(outage("a.x", at(99), &received).unwrap().error, "oom_killed: why (pod p)");
        assert_eq!(outage("a.x", at(101), &received), None);
    }

    #[test]
    fn a_pending_pod_fails_its_table_only_after_the_timeout() {
        let starting = exchange(&Received::default(), 100, Some(PodState::Pending), false);
        assert_eq!(outage("a.x", at(0), &starting), None);
        let stuck = exchange(&starting, 160, Some(PodState::Pending), false);
        assert_eq!(outage("a.x", at(0), &stuck).unwrap().error, "pending: why (pod p)");
        assert_eq!(outage("a.x", at(0), &exchange(&stuck, 161, Some(PodState::Running), true)), None);
    }

    #[test]
    fn pod_states_outlast_a_leader_change_but_not_the_controller() {
        let running = exchange(&Received::default(), 100, Some(PodState::Running), true);
        let new_leader = exchange(&running, 105, None, true);
        assert_eq!(PodStatus::of("a.x", &new_leader).state, "running");
        let later = exchange(&new_leader, 200, None, true);
        assert_eq!(PodStatus::of("a.x", &later).state, "unreported");
        assert_eq!(outage("a.x", at(0), &later), None, "the updater still works");
    }
}
