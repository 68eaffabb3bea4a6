//! The settings of one session. Values are immutable and shared, so a savepoint or a commit copies only pointers.

use super::known::{self, KNOWN, REPORTED};
use crate::error::{PgError, Result};
use crate::limits::MAX_SETTINGS_BYTES;
use crate::values::TextStyle;
use cluster_client::{CutLevel, Durability, ReadLevel, VersionToken};
use common::schema::temporary::is_temporary;
use pg_catalog::TEMPORARY_SCHEMA;
use sql_dialect::client::SessionZone;
use sql_dml::Atomicity;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The values of all settings. Those that every statement needs are parsed.
#[derive(Debug)]
pub(crate) struct Values {
    /// The values that are not defaults, by [`known::spelling`].
    changed: BTreeMap<String, String>,
    pub zone: SessionZone,
    pub has_iso_intervals: bool,
    /// Whether a query may return only the rows that a policy allows. Otherwise it fails.
    pub accepts_row_policies: bool,
    pub search_path: Vec<String>,
    pub statement_timeout: Option<Duration>,
    pub idle_timeout: Option<Duration>,
    pub is_read_only: bool,
    /// Whether a transaction block pins table versions.
    pub is_repeatable: bool,
    pub atomicity: Atomicity,
    pub durability: Durability,
    pub cut: CutLevel,
    /// Without the session's own writes. `None`: strong.
    pub read_level: Option<ReadLevel>,
}

/// A transaction mode that is not set has the session's default.
fn value<'a>(changed: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    let set = changed.get(name).or_else(|| name.starts_with("transaction_").then(|| changed.get(&format!("default_{name}")))?);
    set.map(String::as_str).or_else(|| known::find(name).map(|(_, default, _)| default))
}

impl Values {
    fn new(changed: BTreeMap<String, String>) -> Result<Arc<Self>> {
        if changed.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_SETTINGS_BYTES {
            return Err(PgError::limit(format!("the settings of a session can have {MAX_SETTINGS_BYTES} bytes: RESET some")));
        }
        let get = |name| value(&changed, name).unwrap_or_default();
        let dataset = |name: &str| if name.starts_with('"') { name.trim_matches('"').to_owned() } else { name.to_ascii_lowercase() };
        let is_dataset = |name: &String| !["", "$user", "pg_catalog"].contains(&name.as_str());
        let listed = get("search_path").split(',').map(str::trim).map(dataset).filter(|name| is_dataset(name) && !is_temporary(name));
        let is_read_only = get("transaction_read_only") == "on";
        Ok(Arc::new(Self {
            zone: SessionZone::parse(get("TimeZone")).unwrap_or(SessionZone::UTC),
            search_path: changed.get(TEMPORARY_SCHEMA).cloned().into_iter().chain(listed).collect(),
            statement_timeout: known::timeout(get("statement_timeout")),
            idle_timeout: known::timeout(get("idle_in_transaction_session_timeout")),
            has_iso_intervals: get("IntervalStyle") == "iso_8601",
            accepts_row_policies: get("row_security") == "on",
            is_read_only,
            is_repeatable: is_read_only || ["repeatable read", "serializable"].contains(&get("transaction_isolation")),
            cut: CutLevel::parse(get("stele.cut")).unwrap_or_default(),
            durability: Durability::parse(get("stele.durability")).unwrap_or_default(),
            read_level: ReadLevel::of(
                changed.get("stele.max_staleness").map(|bound| known::timeout(bound).unwrap_or_default()),
                changed.get("stele.version_token").and_then(|token| VersionToken::parse(token)),
            ),
            atomicity: match changed.get("stele.atomicity").map(String::as_str) {
                Some("row") => Atomicity::Row,
                _ => Atomicity::Transaction,
            },
            changed,
        }))
    }

    fn with(&self, name: &str, value: Option<&String>) -> Result<Arc<Self>> {
        let mut changed = self.changed.clone();
        match value {
            Some(value) => changed.insert(name.to_owned(), value.clone()),
            None => changed.remove(name),
        };
        Self::new(changed)
    }

    pub(crate) fn text_style(&self) -> TextStyle {
        TextStyle { zone: self.zone, has_iso_intervals: self.has_iso_intervals }
    }

    /// `name` is spelled as [`known::spelling`] gives it.
    pub(crate) fn get(&self, name: &str) -> Result<&str> {
        value(&self.changed, name).ok_or_else(|| known::unknown(name))
    }

    pub(crate) fn all(&self) -> Vec<(String, String)> {
        let custom = self.changed.keys().map(String::as_str).filter(|name| known::find(name).is_none());
        let names = KNOWN.iter().map(|(name, ..)| *name).chain(custom);
        names.map(|name| (name.to_owned(), self.get(name).unwrap_or_default().to_owned())).collect()
    }

    /// The settings that a client must be told, if it knows `earlier`.
    pub(crate) fn to_report(&self, earlier: Option<&Self>) -> Vec<(&'static str, &str)> {
        let all = REPORTED.into_iter().map(|name| (name, self.get(name).unwrap_or_default()));
        all.filter(|(name, value)| earlier.is_none_or(|earlier| earlier.get(name) != Ok(*value))).collect()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// For `RESET`.
    initial: Arc<Values>,
    /// For a rollback.
    committed: Arc<Values>,
    /// For a commit: the current values without those of `SET LOCAL`.
    lasting: Arc<Values>,
    pub current: Arc<Values>,
}

impl Settings {
    /// `facts` are read-only settings, and `requested` come from the client.
    pub(crate) fn new(facts: &[(&str, &str)], requested: &[(String, String)]) -> Result<Self> {
        let mut changed: BTreeMap<_, _> = facts.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        for (name, value) in requested {
            changed.insert(known::spelling(name)?, known::normalize(name, value)?);
        }
        let values = Values::new(changed)?;
        Ok(Self { initial: values.clone(), committed: values.clone(), lasting: values.clone(), current: values })
    }

    /// No statement can change it, and no rollback.
    pub(crate) fn set_temporary_schema(&mut self, name: &str) -> Result<()> {
        for values in [&mut self.initial, &mut self.committed, &mut self.lasting, &mut self.current] {
            *values = values.with(TEMPORARY_SCHEMA, Some(&name.to_owned()))?;
        }
        Ok(())
    }

    /// Without a value, the setting is reset.
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let name = known::spelling(name)?;
        let value = value.map(|value| known::normalize(&name, value)).transpose()?;
        let value = value.as_ref().or(self.initial.changed.get(&name));
        self.current = self.current.with(&name, value)?;
        if !is_local && !name.starts_with("transaction_") {
            self.lasting = self.lasting.with(&name, value)?;
        }
        Ok(())
    }

    /// Gives the transaction the modes of `source`, whatever happens to the session's defaults later.
    pub(crate) fn fix_transaction_modes(&mut self, source: &Values) -> Result<()> {
        let mut changed = self.current.changed.clone();
        for name in ["transaction_isolation", "transaction_read_only"] {
            changed.insert(name.to_owned(), source.get(name)?.to_owned());
        }
        self.current = Values::new(changed)?;
        Ok(())
    }

    pub(crate) fn reset_all(&mut self) -> Result<()> {
        self.lasting = self.initial.clone();
        let before = std::mem::replace(&mut self.current, self.initial.clone());
        self.fix_transaction_modes(&before)
    }

    pub(crate) fn end_transaction(&mut self, commits: bool) {
        if !Arc::ptr_eq(&self.current, &self.committed) {
            let kept = if commits { self.lasting.clone() } else { self.committed.clone() };
            (self.committed, self.lasting, self.current) = (kept.clone(), kept.clone(), kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> Settings {
        Settings::new(&[], &[("search_path".into(), "first".into())]).unwrap()
    }

    #[test]
    fn only_a_committed_set_outlives_its_transaction() {
        for (commits, expected) in [(true, "lasting"), (false, "first")] {
            let mut settings = settings();
            settings.set("search_path", Some("lasting"), false).unwrap();
            settings.set("SEARCH_PATH", Some("\"$user\", Local"), true).unwrap();
            assert_eq!(settings.current.search_path, ["local"]);
            settings.end_transaction(commits);
            assert_eq!(settings.current.search_path, [expected]);
            settings.set("search_path", None, false).unwrap();
            assert_eq!(settings.current.search_path, ["first"]);
        }
    }

    #[test]
    fn a_transaction_stays_read_only_until_it_ends() {
        let mut settings = settings();
        settings.set("transaction_read_only", Some("true"), false).unwrap();
        settings.reset_all().unwrap();
        assert!(settings.current.is_read_only && settings.current.is_repeatable);
        settings.end_transaction(true);
        assert!(!settings.current.is_read_only);
    }

    #[test]
    fn a_refused_value_changes_nothing_and_a_new_zone_is_reported() {
        let mut settings = settings();
        let before = settings.current.clone();
        for (name, value) in [("timezone", "Nowhere"), ("unknown", "1"), ("my.text", &"x".repeat(MAX_SETTINGS_BYTES))] {
            assert!(settings.set(name, Some(value), false).is_err(), "{name}");
        }
        assert_eq!(settings.current.all(), before.all());
        settings.set("timezone", Some("Asia/Tokyo"), false).unwrap();
        assert_eq!(settings.current.to_report(Some(&before)), [("TimeZone", "Asia/Tokyo")]);
    }
}
