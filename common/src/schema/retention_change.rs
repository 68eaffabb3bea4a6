//! Retention changes: begins and takes back the [`Grace`] period of a table, and says what storage must keep during it.

use super::grace::{GRACE_PERIOD, Grace, KeptSamples};
use super::{GcRule, MetricsSpec, SampleExpiry, Table, TableSpec};
use crate::time::Micros;
use std::sync::Arc;
use std::time::Duration;

impl TableSpec {
    pub(super) fn gc_rule(&self, family: &str) -> GcRule {
        self.families.get(family).and_then(|family| family.gc.clone()).unwrap_or_default()
    }

    fn raw_retention(&self) -> Duration {
        self.metrics.as_ref().and_then(MetricsSpec::raw_retention).unwrap_or(Duration::MAX)
    }
}

impl Table {
    /// The grace period, unless it is over at `now`.
    #[must_use]
    pub fn grace_at(&self, now: Micros) -> Option<&Grace> {
        self.grace.as_deref().filter(|grace| now < grace.until)
    }

    /// This table as it follows `old` at time `at`. A shorter retention begins a grace period, and a longer one takes it back.
    #[must_use]
    pub fn succeeding(&self, old: &Self, at: Micros) -> Self {
        let earlier = old.grace_at(at);
        let (mut rules, mut is_shorter) = (Vec::new(), false);
        for family in &self.families {
            let Some(was) = old.family_by_id(family.id).map(|family| &family.gc) else { continue };
            is_shorter |= !family.gc.keeps_all_of(was);
            let kept = earlier.and_then(|grace| grace.rule(family.id)).map_or_else(|| was.clone(), |rule| rule.widened(was));
            if !family.gc.keeps_all_of(&kept) {
                rules.push((family.id, kept));
            }
        }

        let (was, is) = (old.change_stream_retention(), self.change_stream_retention());
        is_shorter |= is.is_some() && is < was;
        let change_stream = was.max(earlier.and_then(|grace| grace.change_stream)).filter(|kept| is.is_some_and(|is| is < *kept));

        let (was, is) = (old.spec.raw_retention(), self.spec.raw_retention());
        let (mut samples, mut sample_expiry) = (earlier.and_then(|grace| grace.samples), self.sample_expiry);
        if is < was {
            is_shorter = true;
            let (from, longest) = samples.map_or((old.expired_before(), was), |kept| (kept.from, kept.longest.max(was)));
            samples = Some(KeptSamples { from, longest, last: was });
        } else if let Some(kept) = samples.filter(|kept| was < is && kept.last <= is) {
            sample_expiry = sample_expiry.map(|expiry| SampleExpiry { expired_before: kept.from, restoring: true, ..expiry });
            samples = samples.filter(|_| is < kept.longest);
        }

        is_shorter |= self.history() < old.history();
        let history = old.stored_history(at).filter(|kept| self.history() < Some(*kept));

        let until = if is_shorter { Some(at.after(GRACE_PERIOD)) } else { earlier.map(|grace| grace.until) };
        let keeps_any = !rules.is_empty() || change_stream.is_some() || samples.is_some() || history.is_some();
        let grace = until.filter(|_| keeps_any).map(|until| Box::new(Grace { until, rules, change_stream, samples, history }));
        Self { grace, sample_expiry, ..self.clone() }
    }

    /// The table as flushes and compactions see it at `now`: with the earlier retentions of a grace period, or of a load of history.
    #[must_use]
    pub fn as_stored(mut self: Arc<Self>, now: Micros) -> Arc<Self> {
        if let Some(expiry) = self.sample_expiry.filter(|expiry| Some(now) < expiry.loading_until) {
            Arc::make_mut(&mut self).sample_expiry = Some(SampleExpiry { expired_before: Micros::MIN, ..expiry });
        }
        let Some(grace) = self.grace_at(now) else { return self };
        let mut table = Self::clone(&self);
        for family in &mut table.families {
            if let Some(rule) = grace.rule(family.id) {
                family.gc = family.gc.widened(rule);
            }
        }
        if let Some((expiry, kept)) = table.sample_expiry.as_mut().zip(grace.samples) {
            expiry.expired_before = expiry.expired_before.min(kept.from);
        }
        Arc::new(table)
    }

    /// How long the files of the change stream are kept at `now`.
    #[must_use]
    pub fn stored_change_retention(&self, now: Micros) -> Option<Duration> {
        let retention = self.change_stream_retention()?;
        Some(self.grace_at(now).and_then(|grace| grace.change_stream).map_or(retention, |kept| kept.max(retention)))
    }

    /// Whether a return to the `earlier` spec at `now` brings back all data that the present retention hides.
    #[must_use]
    pub fn can_return_to(&self, earlier: &TableSpec, now: Micros) -> bool {
        let grace = self.grace_at(now);
        let has_cells = self.families.iter().all(|family| {
            let wanted = earlier.gc_rule(&family.name);
            let kept = grace.and_then(|grace| grace.rule(family.id));
            family.gc.keeps_all_of(&wanted) || kept.is_some_and(|kept| family.gc.widened(kept).keeps_all_of(&wanted))
        });
        let raw = earlier.raw_retention();
        let kept = grace.and_then(|grace| grace.samples).is_some_and(|kept| (kept.last..=kept.longest).contains(&raw));
        let has_samples = kept || raw <= self.spec.raw_retention() || self.expired_before() == Micros::MIN;
        let changes = earlier.change_stream.as_ref().and_then(|stream| stream.parse_retention().ok());
        has_cells && has_samples && changes <= self.stored_change_retention(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TableId;
    use crate::schema::TableKind;
    use serde_json::{Value, json};

    const HOUR: i64 = 3_600_000_000;

    fn create(spec: Value) -> Table {
        Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap()
    }

    fn change(table: &Table, spec: Value, hour: i64) -> Table {
        table.redeclared(&create(spec).spec).unwrap().succeeding(table, Micros(hour * HOUR))
    }

    fn stored(table: &Table, hour: i64) -> Arc<Table> {
        Arc::new(table.clone()).as_stored(Micros(hour * HOUR))
    }

    #[test]
    fn compaction_follows_the_longest_rule_until_a_day_after_the_last_shortening() {
        let spec = |versions: u32| json!({"name": "a.b", "families": {"f": {"gc": {"max_versions": versions}}}});
        let rule = |table: &Table, hour| stored(table, hour).family("f").unwrap().gc.clone();
        let first = create(spec(9));
        let second = change(&first, spec(5), 0);
        assert_eq!((rule(&second, 23), rule(&second, 24)), (GcRule::MaxVersions(9), GcRule::MaxVersions(5)));
        assert!(second.can_return_to(&first.spec, Micros(23 * HOUR)) && !second.can_return_to(&first.spec, Micros(24 * HOUR)));
        let third = change(&second, spec(1), 20);
        assert_eq!((rule(&third, 43), rule(&third, 44)), (GcRule::MaxVersions(9), GcRule::MaxVersions(1)));
        assert_eq!(rule(&change(&third, spec(5), 21), 43), GcRule::MaxVersions(9));
        assert!(change(&third, spec(9), 21).grace.is_none());
        assert_eq!(rule(&change(&second, spec(1), 30), 31), GcRule::MaxVersions(5));
    }

    #[test]
    fn expired_samples_return_only_within_the_grace_period() {
        let spec = |raw: &str| json!({"name": "a.b", "metrics": {"retention": {"raw": raw}}});
        let expired = |table: Table, before| {
            let expiry = SampleExpiry {
                first_hour: Micros(0),
                sealed_before: before,
                expired_before: before,
                restoring: false,
                loading_until: None,
            };
            Table { sample_expiry: Some(expiry), ..table }
        };
        let short = expired(change(&expired(create(spec("90d")), Micros(1)), spec("9d"), 0), Micros(2));
        assert_eq!([23, 24].map(|hour| stored(&short, hour).expired_before()), [Micros(1), Micros(2)]);
        let after = |raw, hour| change(&short, spec(raw), hour).expired_before();
        assert_eq!([after("90d", 23), after("30d", 23), after("90d", 24)], [Micros(1), Micros(2), Micros(2)]);
    }

    #[test]
    fn a_shortened_change_stream_keeps_its_files() {
        let spec = |retention: &str| json!({"name": "a.b", "change_stream": {"retention": retention}});
        let short = change(&create(spec("7d")), spec("1h"), 0);
        assert_eq!([23, 24].map(|hour| short.stored_change_retention(Micros(hour * HOUR)).unwrap().as_secs()), [7 * 86_400, 3600]);
    }
}
