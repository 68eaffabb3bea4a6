//! The setting `retention`: one maximum age for all families. A spec stores it as their GC rules.

use super::TableSpec;
use crate::schema::gc::GcRule;
use crate::time::parse_duration;
use std::time::Duration;

impl TableSpec {
    /// Replaces [`Self::retention`] by GC rules.
    ///
    /// # Errors
    /// As [`Self::set_retention`], and if a family has a maximum age of its own.
    pub fn with_retention_as_rules(mut self) -> Result<Self, String> {
        let Some(text) = self.retention.take() else { return Ok(self) };
        if let Some(name) = self.visible_families().into_iter().find(|name| self.gc_rule(name).looks_at_age()) {
            return Err(format!("retention: the family '{name}' has a maximum age too: keep only one of the two settings"));
        }
        self.set_retention(Some(&text)).map(|()| self).map_err(|why| format!("retention: {why}"))
    }

    /// Gives all families this maximum age, or none. Their limits on versions stay.
    ///
    /// # Errors
    /// A sentence, for an invalid duration or a metrics table.
    pub fn set_retention(&mut self, text: Option<&str>) -> Result<(), String> {
        if self.metrics.is_some() {
            return Err("a metrics table sets it as metrics.retention".into());
        }
        let age = text.map(parse_duration).transpose()?;
        if age.is_some_and(|age| age.is_zero() || age.subsec_nanos() > 0) {
            return Err("it must be a whole number of seconds, and at least one".into());
        }
        for name in self.visible_families() {
            let rule = with_max_age(self.gc_rule(&name), age);
            if rule != self.gc_rule(&name) {
                self.families.entry(name).or_default().gc = Some(rule);
            }
        }
        Ok(())
    }

    /// Gives the `retention` of `earlier` to the families that were added since without a rule. Their cells would keep rows alive.
    pub fn inherit_retention(&mut self, earlier: &Self) {
        let known = earlier.visible_families();
        let Some(age) = known.first().and_then(|name| earlier.gc_rule(name).max_age()) else { return };
        let rule = with_max_age(GcRule::default(), Some(Duration::from_secs(age)));
        if known.iter().all(|name| earlier.gc_rule(name) == rule) {
            for name in self.visible_families().into_iter().filter(|name| !known.contains(name)) {
                self.families.entry(name).or_default().gc.get_or_insert_with(|| rule.clone());
            }
        }
    }

    fn visible_families(&self) -> Vec<String> {
        self.family_names().into_iter().filter(|name| self.families.get(name).is_none_or(|family| !family.hidden)).collect()
    }
}

/// Replaces the parts of a rule that expire the newest version.
fn with_max_age(rule: GcRule, age: Option<Duration>) -> GcRule {
    let mut parts = match rule.flattened() {
        GcRule::Union(parts) => parts,
        other => vec![other],
    };
    parts.retain(|part| *part != GcRule::KeepAll && part.max_age().is_none());
    parts.extend(age.map(|age| GcRule::MaxAgeSeconds(age.as_secs())));
    if parts.len() > 1 { GcRule::Union(parts) } else { parts.pop().unwrap_or(GcRule::KeepAll) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn spec(retention: &str, families: &Value) -> Result<TableSpec, String> {
        let spec = json!({"name": "raw.t", "key": [{"id": "int64"}], "retention": retention, "families": families});
        serde_json::from_value(spec).map_err(|e| e.to_string())
    }

    #[test]
    fn a_retention_reaches_every_family_and_keeps_its_versions() {
        let mut spec = spec("2 days", &json!({"log": {"gc": {"max_versions": 3}}})).unwrap();
        let rule = |versions, age| GcRule::Union(vec![GcRule::MaxVersions(versions), GcRule::MaxAgeSeconds(age)]);
        assert_eq!(["data", "attrs", "log"].map(|name| spec.gc_rule(name)), [rule(1, 172_800), rule(1, 172_800), rule(3, 172_800)]);
        assert_eq!(json!(spec).get("retention"), None, "earlier releases refuse the key");
        spec.set_retention(Some("1h")).unwrap();
        assert_eq!(spec.gc_rule("log"), rule(3, 3600));
        spec.set_retention(None).unwrap();
        assert_eq!(spec.gc_rule("log"), GcRule::MaxVersions(3));
    }

    #[test]
    fn an_unclear_retention_is_refused() {
        assert!(spec("90", &json!({})).unwrap_err().contains("not a duration"));
        assert!(spec("0s", &json!({})).unwrap_err().contains("at least one"));
        assert!(spec("1d", &json!({"data": {"gc": {"max_age_seconds": 5}}})).unwrap_err().contains("'data' has a maximum age too"));
    }
}
