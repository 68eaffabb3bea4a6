//! Global transaction IDs (GTIDs) and their sets, in the notations of MySQL and MariaDB.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Gtid {
    /// `origin` is `UUID` or `UUID:TAG`.
    Mysql {
        origin: String,
        number: u64,
    },
    Mariadb {
        domain: u32,
        server: u32,
        number: u64,
    },
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mysql { origin, number } => write!(f, "{origin}:{number}"),
            Self::Mariadb { domain, server, number } => write!(f, "{domain}-{server}-{number}"),
        }
    }
}

/// A server fills only the map of its own flavour.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GtidSet {
    /// MySQL: the inclusive ranges of each origin. They are sorted, and do not touch.
    origins: BTreeMap<String, Vec<(u64, u64)>>,
    /// MariaDB: the server and number of the last transaction in each domain.
    domains: BTreeMap<u32, (u32, u64)>,
}

impl GtidSet {
    pub fn parse(text: &str) -> Option<Self> {
        let mut set = Self::default();
        for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            if let Some((uuid, parts)) = entry.split_once(':') {
                set.parse_ranges(uuid, parts)?;
            } else {
                let mut parts = entry.splitn(3, '-');
                set.domains.insert(parts.next()?.parse().ok()?, (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?));
            }
        }
        Some(set)
    }

    /// A tag applies to the ranges after it.
    fn parse_ranges(&mut self, uuid: &str, parts: &str) -> Option<()> {
        let mut origin = uuid.to_owned();
        for part in parts.split(':') {
            if part.starts_with(|c: char| c.is_ascii_digit()) {
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                self.add_range(&origin, first.parse().ok()?, last.parse().ok()?);
            } else {
                origin = format!("{uuid}:{part}");
            }
        }
        Some(())
    }

    fn add_range(&mut self, origin: &str, first: u64, last: u64) {
        let ranges = self.origins.entry(origin.to_owned()).or_default();
        ranges.insert(ranges.partition_point(|range| range.0 < first), (first, last));
        ranges.dedup_by(|next, previous| {
            let touches = next.0 <= previous.1.saturating_add(1);
            if touches {
                previous.1 = previous.1.max(next.1);
            }
            touches
        });
    }

    pub fn add(&mut self, gtid: &Gtid) {
        match gtid {
            _ if self.contains(gtid) => {}
            Gtid::Mysql { origin, number } => self.add_range(origin, *number, *number),
            Gtid::Mariadb { domain, server, number } => {
                self.domains.insert(*domain, (*server, *number));
            }
        }
    }

    /// The last transaction of each origin or domain.
    pub fn newest(&self) -> Vec<Gtid> {
        let origins =
            self.origins.iter().filter_map(|(origin, ranges)| Some(Gtid::Mysql { origin: origin.clone(), number: ranges.last()?.1 }));
        origins.chain(self.domains.iter().map(|(&domain, &(server, number))| Gtid::Mariadb { domain, server, number })).collect()
    }

    /// The set from which a server sends this transaction first.
    pub fn before(mut self, gtid: &Gtid) -> Self {
        match *gtid {
            Gtid::Mysql { ref origin, number } => {
                for (first, last) in self.origins.remove(origin).unwrap_or_default() {
                    let parts = [(first, last.min(number.saturating_sub(1))), (first.max(number.saturating_add(1)), last)];
                    parts.into_iter().filter(|(first, last)| first <= last).for_each(|(first, last)| self.add_range(origin, first, last));
                }
            }
            Gtid::Mariadb { domain, number: 0 | 1, .. } => _ = self.domains.remove(&domain),
            Gtid::Mariadb { domain, server, number } => _ = self.domains.insert(domain, (server, number - 1)),
        }
        self
    }

    pub fn contains(&self, gtid: &Gtid) -> bool {
        match gtid {
            Gtid::Mysql { origin, number } => self.has_range(origin, *number, *number),
            Gtid::Mariadb { domain, number, .. } => self.has_reached(*domain, *number),
        }
    }

    pub fn includes(&self, other: &Self) -> bool {
        other.origins.iter().all(|(origin, ranges)| ranges.iter().all(|(first, last)| self.has_range(origin, *first, *last)))
            && other.domains.iter().all(|(domain, (_, number))| self.has_reached(*domain, *number))
    }

    fn has_range(&self, origin: &str, first: u64, last: u64) -> bool {
        self.origins.get(origin).is_some_and(|ranges| ranges.iter().any(|range| range.0 <= first && last <= range.1))
    }

    fn has_reached(&self, domain: u32, number: u64) -> bool {
        self.domains.get(&domain).is_some_and(|(_, last)| number <= *last)
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (origin, ranges) in &self.origins {
            write!(f, "{}{origin}", std::mem::replace(&mut separator, ","))?;
            ranges.iter().try_for_each(|(first, last)| write!(f, ":{first}-{last}"))?;
        }
        for (domain, (server, number)) in &self.domains {
            write!(f, "{}{domain}-{server}-{number}", std::mem::replace(&mut separator, ","))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> GtidSet {
        GtidSet::parse(text).unwrap()
    }

    #[test]
    fn a_gap_is_missing_until_it_is_filled() {
        let mut gtids = set("a:1-3:5:tag:7,\nb:2");
        assert!(!gtids.includes(&set("a:1-5")) && !gtids.includes(&set("a:7")));
        gtids.add(&Gtid::Mysql { origin: "a".into(), number: 4 });
        assert_eq!(gtids.to_string(), "a:1-5,a:tag:7-7,b:2-2");
        assert_eq!(set(&gtids.to_string()), gtids);
    }

    #[test]
    fn a_set_can_be_rewound_to_one_transaction() {
        for (all, gtid, before) in
            [("a:1-9,b:1", "a:4", "a:1-3:5-9,b:1"), ("a:1-9,b:1", "b:1", "a:1-9"), ("0-1-9,1-1-1", "0-1-4", "0-1-3,1-1-1")]
        {
            let gtid = set(gtid).newest().remove(0);
            assert_eq!(set(all).before(&gtid), set(before));
        }
    }

    #[test]
    fn domains_are_independent() {
        let gtids = set("0-1-10,7-2-3");
        assert!(gtids.includes(&set("0-2-9")) && gtids.includes(&set("")));
        for other in ["7-2-4", "1-1-1", "a:1"] {
            assert!(!gtids.includes(&set(other)), "{other}");
        }
    }
}
