//! What `sync` applies without a person's consent.

use crate::derived::support::plan_output::Plan;
use anyhow::{Context, Result};
use indicatif::HumanBytes;
use serde::Deserialize;
use std::path::Path;

/// A policy.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Policy {
    /// The gravest changes.
    apply: Gravity,
    /// Bytes that building may read at most.
    max_bytes: u64,
    /// Whether what the project does not have is to be retired: that always waits, unless `all` is applied.
    pub prune: bool,
}

/// How grave a change is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Gravity {
    /// There is none.
    Nothing,
    /// Descriptions, owners, tests, timing: no row differs.
    Metadata,
    /// New tables and columns: all that was there stays as it is.
    Additive,
    /// Rows, forms, or tables that go.
    All,
}

impl Default for Policy {
    fn default() -> Self {
        Self { apply: Gravity::Additive, max_bytes: 10_000_000_000, prune: false }
    }
}

impl Policy {
    /// Reads a file.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()))?;
        derived::definition::yaml::check_size(&text).map_err(|why| anyhow::anyhow!("'{}': {why}", path.display()))?;
        serde_yaml_ng::from_str(&text).with_context(|| format!("'{}' is no policy", path.display()))
    }

    /// Why a plan is not applied by itself; nothing: it is.
    pub fn beyond(&self, plan: &Plan) -> Vec<String> {
        let graver = plan.changes().filter(|(change, _)| gravity(change) > self.apply);
        let mut beyond: Vec<_> = graver.map(|(change, name)| format!("{name} is {change}")).collect();
        let bytes = plan.bytes();
        if bytes > self.max_bytes {
            beyond.push(format!("it reads up to {}, more than {}", HumanBytes(bytes), HumanBytes(self.max_bytes)));
        }
        beyond
    }
}

fn gravity(change: &str) -> Gravity {
    match change {
        "unchanged" => Gravity::Nothing,
        "metadata" => Gravity::Metadata,
        "added" | "additive" | "created" | "affected" => Gravity::Additive,
        _ => Gravity::All,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn plan(change: &str, bytes: u64) -> Plan {
        let table = json!({ "name": "a.b", "file": "b.yaml", "change": change, "windows": 1, "rows": 0, "bytes": bytes, "inputs": [] });
        serde_json::from_value(json!({ "base": 1, "environment": "", "changes": true, "create": [], "tables": [table], "problems": [] }))
            .unwrap()
    }

    #[test]
    fn what_is_graver_or_dearer_than_the_policy_waits() {
        let policy: Policy = serde_yaml_ng::from_str("max_bytes: 100").unwrap();
        for (change, bytes, waits) in [("additive", 100, 0), ("metadata", 0, 0), ("changed", 1, 1), ("breaking", 101, 2), ("removed", 0, 1)]
        {
            assert_eq!(policy.beyond(&plan(change, bytes)).len(), waits, "{change}");
        }
        let mut renamed = serde_json::to_value(plan("metadata", 0)).unwrap();
        renamed["tables"][0]["renamed_from"] = "a.old".into();
        assert_eq!(policy.beyond(&serde_json::from_value(renamed).unwrap()), ["a.b is renamed"]);
        let none: Policy = serde_yaml_ng::from_str("apply: nothing").unwrap();
        assert_eq!(none.beyond(&plan("metadata", 0)), ["a.b is metadata"]);
        assert!(serde_yaml_ng::from_str::<Policy>("max_byte: 1").is_err());
    }
}
