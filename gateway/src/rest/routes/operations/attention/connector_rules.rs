//! Health rules for sources and exports.

use super::facts::Facts;
use super::item::Attention;
use super::item::Severity::{Info, Warning};
use super::item::Subject::Connectors;
use protocol::connectors::export::ExportSettings;
use protocol::connectors::{Connector, ConnectorKind, ConnectorState, ConnectorStatus, TableCondition};
use std::time::Duration;

/// A longer lag is reported. An export may also wait for its `interval`.
const MAX_LAG: Duration = Duration::from_secs(300);

/// Adds the problems of connectors to `found`. Those of a whole connector are attributed to its first table.
pub fn check(facts: &Facts, found: &mut Vec<Attention>) {
    for connector in Connector::all(&facts.catalog) {
        let max_lag = MAX_LAG.saturating_add(interval(&connector).unwrap_or_default());
        let status = ConnectorStatus::of(&facts.catalog, connector, facts.now);
        let table = status.tables.first().map(|link| &link.table);
        let items = delay(&status, max_lag).into_iter().chain(dead_letters(&status)).chain(retained_log(&status));
        found.extend(items.map(|item| Attention { table: table.cloned(), ..item }));
        found.extend(tables(&status));
    }
}

fn interval(connector: &Connector) -> Option<Duration> {
    match connector.id.kind {
        ConnectorKind::Source => None,
        ConnectorKind::Export => connector.settings::<ExportSettings>().ok()?.interval,
    }
}

fn delay(status: &ConnectorStatus, max_lag: Duration) -> Option<Attention> {
    let (kind, name) = (status.id.kind.name(), &status.id.name);
    let resume = format!("`stele {kind} resume {name}`");
    let lag = Duration::from_millis(status.lag_ms.unwrap_or(0));
    let (severity, code, problem, advice) = match (status.state, &status.error) {
        (ConnectorState::Paused, Some(error)) => (
            Warning,
            "stopped_connector",
            format!("has stopped: {error}"),
            format!("Fix the cause. Then apply the project, or run {resume}."),
        ),
        (ConnectorState::Paused, None) => (Info, "paused_connector", "is paused".to_owned(), format!("Resume it with {resume}.")),
        (_, Some(error)) => {
            let has_stopped_table = status.table_states.iter().any(|table| table.state == TableCondition::Stopped);
            let advice = if has_stopped_table { "Follow the remedy in the error." } else { "Fix the cause. It retries by itself." };
            (Warning, "failing_connector", format!("is failing: {error}"), advice.to_owned())
        }
        (_, None) if lag > max_lag => {
            let advice = format!("See its progress with `stele {kind} list {name}`. Check the load and the clock of both databases.");
            (Warning, "lagging_connector", format!("is {} min behind", lag.as_secs() / 60), advice)
        }
        (_, None) => return None,
    };
    Some(Attention::new(severity, Connectors, code, &format!("The {kind} {name} {problem}."), &advice))
}

fn retained_log(status: &ConnectorStatus) -> Option<Attention> {
    let (log, name) = (status.retained_log?, &status.id.name);
    if let Some(warning) = log.warning() {
        let advice = format!("`stele source list {name}` shows what holds it up. A long transaction at the database also keeps its log.");
        return Some(Attention::new(Warning, Connectors, "retained_log", &format!("The source {name}: {warning}."), &advice));
    }
    (log.releases > 0).then(|| {
        let pending = if status.position.is_none() { " Its tables keep their old rows until it runs and copies them." } else { "" };
        let message =
            format!("The source {name} has exceeded max_retained_log, and lost its replication slot: {} in total.{pending}", log.releases);
        Attention::new(Info, Connectors, "released_log", &message, "If this repeats, raise the limit above the log of one copy.")
    })
}

/// The stopped tables of a source, and those in which values became null.
fn tables(status: &ConnectorStatus) -> Vec<Attention> {
    let mut found = Vec::new();
    for table in &status.table_states {
        let name = &table.table;
        if let Some(error) = table.error.as_ref().filter(|_| table.state == TableCondition::Stopped) {
            let advice = "Readers have its earlier rows. A transaction that also changed other tables is visible only in those.";
            let message = format!("The source {} has stopped the table {name}: {error}.", status.id.name);
            found.push(Attention::new(Warning, Connectors, "stopped_table", &message, advice).about(name));
        }
        if table.null_values > 0 {
            let message = format!("Values of {name} did not convert, and became null: {} in total.", table.null_values);
            let advice = "To keep them, change the column's type in the source file.";
            found.push(Attention::new(Info, Connectors, "null_values", &message, advice).about(name));
        }
    }
    found
}

/// The count includes letters that were deleted since, so this is not a warning.
fn dead_letters(status: &ConnectorStatus) -> Option<Attention> {
    let ConnectorStatus { id, dead_letters, .. } = status;
    (*dead_letters > 0).then(|| {
        let message = format!("The {} {} has written dead letters: {dead_letters} in total.", id.kind.name(), id.name);
        let advice = format!("The table {} has each row that could not be converted, and the reason.", id.dead_letter_table());
        Attention::new(Info, Connectors, "dead_letters", &message, &advice)
    })
}
