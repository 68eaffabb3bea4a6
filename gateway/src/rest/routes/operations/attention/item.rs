//! The items of the attention list, and the order and size of that list.

use crate::admission::truncate_middle;
use common::ids::ServerId;
use serde::Serialize;
use utoipa::ToSchema;

/// The maximum number of listed problems of one kind and severity.
const MAX_OF_A_KIND: usize = 5;
/// The size at which a message is truncated. Messages quote errors, which may be of any size.
const MAX_MESSAGE_BYTES: usize = 600;

/// `critical`: requests fail. `warning`: something has failed or is degraded. `info`: no action may be needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AttentionSeverity)]
pub enum Severity {
    Critical,
    Warning,
    Info,
}

/// The part of the cluster that a problem is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AttentionSubject)]
pub enum Subject {
    Masters,
    Servers,
    Gateways,
    Tables,
    Procedures,
    Derived,
    Connectors,
    Backups,
}

/// A problem that needs attention.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Attention {
    /// How urgent the problem is.
    pub severity: Severity,
    /// The machine-readable kind, such as `dead_server`.
    pub kind: String,
    /// A description of the problem.
    pub message: String,
    /// What to do about it.
    pub advice: String,
    /// The part of the cluster that it is about.
    pub subject: Subject,
    /// The table name, if the problem is about one table.
    pub table: Option<String>,
    /// The server id, if the problem is about one tablet server.
    pub server: Option<u64>,
}

impl Attention {
    /// A problem that is not about one table.
    pub fn new(severity: Severity, subject: Subject, kind: &str, message: &str, advice: &str) -> Self {
        let message = truncate_middle(message, MAX_MESSAGE_BYTES);
        Self { severity, kind: kind.to_owned(), message, advice: advice.to_owned(), subject, table: None, server: None }
    }

    /// The same problem, attributed to a table.
    pub fn about(self, table: &str) -> Self {
        Self { table: Some(table.to_owned()), ..self }
    }

    /// The same problem, attributed to a tablet server.
    pub fn on_server(self, server: ServerId) -> Self {
        Self { server: Some(server.0), ..self }
    }
}

/// Orders problems by severity, and then by the first occurrence of their kind. One item replaces the excess of each kind.
pub fn bounded(found: Vec<Attention>) -> Vec<Attention> {
    let mut groups: Vec<Vec<Attention>> = Vec::new();
    for item in found {
        match groups.iter_mut().find(|group| group[0].severity == item.severity && group[0].kind == item.kind) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups.sort_by_key(|group| group[0].severity);
    for group in groups.iter_mut().filter(|group| group.len() > MAX_OF_A_KIND) {
        let message = format!("And {} more of this kind.", group.len() - MAX_OF_A_KIND);
        group.truncate(MAX_OF_A_KIND);
        let rest = Attention::new(group[0].severity, group[0].subject, &group[0].kind, &message, listing(group[0].subject));
        group.push(rest);
    }
    groups.into_iter().flatten().collect()
}

/// Advice that names the complete list of a subject.
fn listing(subject: Subject) -> &'static str {
    match subject {
        Subject::Masters => "List all masters with `stele admin masters`.",
        Subject::Servers => "List all tablet servers with `stele admin servers`.",
        Subject::Gateways => "List all gateways with `stele admin gateways`.",
        Subject::Tables => "List the tablets of all tables with `stele admin tablets`.",
        Subject::Procedures => "List all procedures with `stele admin procedures`.",
        Subject::Derived => "List all derived tables with `stele derived status`.",
        Subject::Backups => "List all backups with `stele admin backup list`.",
        Subject::Connectors => "List all connectors with `stele source list` and `stele export list`.",
    }
}
