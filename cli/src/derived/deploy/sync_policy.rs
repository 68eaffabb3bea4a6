//! The approval policy of `sync`: takes a plan, and returns the reasons why it needs approval.

use crate::derived::support::plan_output::{Plan, Severity};
use anyhow::{Context, Result, anyhow};
use derived::definition::yaml;
use indicatif::HumanBytes;
use serde::Deserialize;
use std::path::Path;

/// A policy.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Policy {
    /// The most severe kind of change that is applied without approval.
    apply: Severity,
    /// Bytes that building may read at most.
    max_bytes: u64,
    /// Whether what the project does not have is to be retired: that always waits, unless `all` is applied.
    pub prune: bool,
    /// Whether a change that widens access is applied without approval. `apply: all` does not include this.
    widen_access: bool,
}

impl Default for Policy {
    fn default() -> Self {
        Self { apply: Severity::Additive, max_bytes: 10_000_000_000, prune: false, widen_access: false }
    }
}

impl Policy {
    /// Reads a file.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()))?;
        yaml::read(&path.display().to_string(), &text).map_err(|e| anyhow!("invalid sync policy: {e}"))
    }

    /// The reasons why a plan needs approval. Empty if it can be applied automatically.
    pub fn violations(&self, plan: &Plan) -> Vec<String> {
        let mut violations: Vec<_> = plan.graded().into_iter().filter(|(severity, _)| *severity > self.apply).map(|(_, why)| why).collect();
        if !self.widen_access && !plan.widenings().is_empty() {
            violations.push("it widens access".into());
        }
        let bytes = plan.bytes();
        if bytes > self.max_bytes {
            violations.push(format!("it reads up to {}, more than {}", HumanBytes(bytes), HumanBytes(self.max_bytes)));
        }
        violations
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
        let policy: Policy = yaml::read("test.yaml", "max_bytes: 100").unwrap();
        for (change, bytes, waits) in [("additive", 100, 0), ("metadata", 0, 0), ("changed", 1, 1), ("breaking", 101, 2), ("removed", 0, 1)]
        {
            assert_eq!(policy.violations(&plan(change, bytes)).len(), waits, "{change}");
        }
        let mut renamed = serde_json::to_value(plan("metadata", 0)).unwrap();
        renamed["tables"][0]["renamed_from"] = "a.old".into();
        assert_eq!(policy.violations(&serde_json::from_value(renamed).unwrap()), ["a.b is renamed"]);
        let none: Policy = yaml::read("test.yaml", "apply: nothing").unwrap();
        assert_eq!(none.violations(&plan("metadata", 0)), ["a.b is metadata"]);
        assert!(yaml::read::<Policy>("test.yaml", "max_byte: 1").is_err());
    }

    #[test]
    fn wider_access_and_unknown_kinds_of_change_wait() {
        let waits = |policy: &str, more: serde_json::Value| {
            let mut plan = serde_json::to_value(plan("unchanged", 0)).unwrap();
            plan.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            !yaml::read::<Policy>("test.yaml", policy).unwrap().violations(&serde_json::from_value(plan).unwrap()).is_empty()
        };
        let access = json!([{ "added": false, "statement": "row policy on a.b" }]);
        let wider = json!({ "access": access, "widens": [{ "effect": "role eu gains all rows of a.b", "confirm": false }] });
        let narrower = json!({ "access": access, "widens": [] });
        assert!(waits("apply: all", wider.clone()) && !waits("widen_access: true", wider));
        assert!(waits("apply: metadata", narrower.clone()) && !waits("apply: additive", narrower));
        assert!(waits("apply: additive", json!({ "quotas": ["a"] })) && waits("apply: nothing", json!({})));
    }
}
