//! Assigns busy derived tables to gateways, so that their CPU loads are even. Claims keep runs correct, whatever it says.

use std::collections::BTreeMap;
use std::time::Duration;

/// A silent gateway loses its tables after this time. Gateways report every second.
const GATEWAY_TTL: Duration = Duration::from_secs(3);
/// A table stays assigned this long without a report of its load. Its new gateway needs some runs to measure that.
const TABLE_TTL: Duration = Duration::from_secs(30);
/// A move must lower the highest load by this fraction, or by a quarter of the moved load, whichever is less.
const MIN_GAIN_DIVISOR: u64 = 10;
/// Loads count as even while the lowest is at least this percentage of the highest.
const EVEN_PERCENT: u64 = 75;
/// The moves for one report.
const MAX_MOVES: usize = 16;
/// Further tables are run by any gateway.
const MAX_TABLES: usize = 10_000;

#[derive(Debug)]
struct Assignment {
    gateway: String,
    load: u64,
    at: Duration,
}

/// Times are monotonic.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// When each gateway last reported.
    gateways: BTreeMap<String, Duration>,
    tables: BTreeMap<String, Assignment>,
}

impl Shares {
    /// Takes the loads of a gateway's tables, and returns the gateway of each table.
    pub(super) fn report(&mut self, gateway: &str, loads: BTreeMap<String, u64>, now: Duration) -> BTreeMap<String, String> {
        self.gateways.insert(gateway.to_owned(), now);
        self.gateways.retain(|_, at| now < *at + GATEWAY_TTL);
        for (table, load) in loads {
            if self.tables.get(&table).map_or(self.tables.len() < MAX_TABLES, |known| known.gateway == gateway) {
                self.tables.insert(table, Assignment { gateway: gateway.to_owned(), load: load.clamp(1, u32::MAX.into()), at: now });
            }
        }
        self.tables.retain(|_, table| self.gateways.len() > 1 && self.gateways.contains_key(&table.gateway) && now < table.at + TABLE_TTL);
        (0..MAX_MOVES).try_for_each(|_| self.move_one());
        self.tables.iter().map(|(table, assignment)| (table.clone(), assignment.gateway.clone())).collect()
    }

    /// Moves the table from the busiest gateway to the idlest one that evens them out best. `None` if no move is worthwhile.
    fn move_one(&mut self) -> Option<()> {
        let load = |gateway: &String| self.tables.values().filter(|table| table.gateway == *gateway).map(|table| table.load).sum::<u64>();
        let loads: Vec<(u64, &String)> = self.gateways.keys().map(|gateway| (load(gateway), gateway)).collect();
        let ((most, from), (least, to)) = (*loads.iter().max()?, *loads.iter().min()?);
        let gain = |table: &Assignment| table.load.min((most - least).saturating_sub(table.load));
        let best = self.tables.values_mut().filter(|table| table.gateway == *from).max_by_key(|table| gain(table))?;
        let is_worthwhile = least * 100 < most * EVEN_PERCENT && gain(best) > (most / MIN_GAIN_DIVISOR).min(best.load / 4);
        is_worthwhile.then(|| best.gateway.clone_from(to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_tables_spread_stay_put_and_leave_a_silent_gateway() {
        let loads: BTreeMap<String, u64> =
            (0..).zip([300, 200, 200, 150, 100, 20, 10, 10]).map(|(at, load)| (format!("t{at}"), load)).collect();
        let (mut shares, second) = (Shares::default(), Duration::from_secs);
        assert!(shares.report("a", loads.clone(), second(1)).is_empty());
        shares.report("b", BTreeMap::new(), second(1));
        shares.report("c", BTreeMap::new(), second(1));
        let owners = shares.report("a", loads.clone(), second(2));
        for gateway in ["a", "b", "c"] {
            let load: u64 = owners.iter().filter(|(_, owner)| *owner == gateway).map(|(table, _)| loads[table]).sum();
            assert!((280..=400).contains(&load), "{owners:?}");
        }
        assert_eq!(shares.report("b", loads, second(3)), owners);
        assert!(shares.report("a", BTreeMap::new(), second(5)).values().all(|owner| owner != "c"));
    }
}
