//! A connected source: the cluster, the registry and the captured topics. All calls block.

use super::converter::Converter;
use super::options::Options;
use super::rows::Format;
use crate::client::{Cluster, Policy};
use crate::registry::Registry;
use common::connection::Address;
use connector_api::{Failure, Result, SourceConfig, SourceTable};
use parking_lot::Mutex;
use rdkafka::{Offset, TopicPartitionList};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The partitions of one source. Every checkpoint stores all their offsets.
const MAX_PARTITIONS: usize = 1024;
/// How long the settings of topics are cached.
const POLICY_INTERVAL: Duration = Duration::from_secs(10);

/// For each captured topic, one offset for each partition. A topic that is not read has none.
pub(super) type Offsets = Vec<Vec<i64>>;

/// A topic has at most one warning of each kind.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Warning {
    Caveat,
    NoRegistry,
    OpenTransaction,
    UnknownPolicy,
}

pub(super) struct Brokers {
    pub cluster: Cluster,
    pub registry: Option<Arc<Registry>>,
    pub address: Address,
    pub transaction_wait: Duration,
    /// One for each captured topic.
    pub formats: Vec<Arc<Format>>,
    /// Held while they are fetched, by blocking threads only.
    policies: Mutex<Option<(Instant, BTreeMap<String, Policy>)>>,
    /// By topic. Held only for one access.
    warnings: Mutex<BTreeMap<(Warning, usize), String>>,
}

impl Brokers {
    pub fn connect(config: SourceConfig) -> Result<Self> {
        let (transaction_wait, SourceConfig { id, connection, tables }) = (config.transaction_wait()?, config);
        let address = connection.address.clone();
        Options::parse(&address, &BTreeMap::new()).map_err(Failure::incompatible)?;
        let formats = tables.into_iter().map(|table| format_of(&address, table)).collect::<Result<Vec<_>>>()?;
        let registry = Registry::of(&connection)?.map(Arc::new);
        let cluster = Cluster::connect(&connection, &id, formats.first().map(|format| format.table.name.as_str()))?;
        Ok(Self { cluster, registry, address, transaction_wait, formats, policies: Mutex::default(), warnings: Mutex::default() })
    }

    pub fn name(&self, table: usize) -> &str {
        &self.formats[table].table.name
    }

    pub fn converter(&self, table: usize) -> Converter {
        Converter::new(self.formats[table].clone(), self.registry.clone())
    }

    /// `None` if the user may not read the topic's settings.
    pub fn policy(&self, table: usize) -> Result<Option<Policy>> {
        let mut cache = self.policies.lock();
        let lookup = |cache: &Option<(Instant, BTreeMap<String, Policy>)>| cache.as_ref()?.1.get(self.name(table)).copied();
        if cache.as_ref().is_none_or(|(at, _)| at.elapsed() >= POLICY_INTERVAL) {
            let names: Vec<_> = (0..self.formats.len()).map(|table| self.name(table)).collect();
            *cache = Some((Instant::now(), self.cluster.policies(&names)?));
        }
        Ok(lookup(&cache))
    }

    /// Makes the next [`Self::policy`] ask the brokers.
    pub fn forget_policies(&self) {
        *self.policies.lock() = None;
    }

    /// A request for all present partitions of some topics.
    pub fn offset_request(&self, tables: &[usize], which: Offset) -> Result<TopicPartitionList> {
        let mut request = TopicPartitionList::new();
        tables.iter().try_for_each(|table| self.cluster.add_to_request(self.name(*table), which, &mut request))?;
        if request.count() > MAX_PARTITIONS {
            return Err(Failure::incompatible(format!("a source reads at most {MAX_PARTITIONS} partitions: divide its topics")));
        }
        Ok(request)
    }

    /// The `Beginning` or the `End` of some topics.
    pub fn offsets(&self, tables: &[usize], which: Offset) -> Result<Offsets> {
        self.by_table(&self.cluster.list_offsets(&self.offset_request(tables, which)?)?)
    }

    pub fn by_table(&self, reply: &TopicPartitionList) -> Result<Offsets> {
        let offsets: Offsets = self.formats.iter().map(|format| Cluster::offsets_in(reply, &format.table.name)).collect::<Result<_>>()?;
        if offsets.iter().flatten().any(|offset| *offset == i64::MAX) {
            return Err(Failure::transient("a partition has no leader"));
        }
        Ok(offsets)
    }

    /// Sets or clears a warning.
    pub fn warn(&self, table: usize, kind: Warning, text: Option<String>) {
        let mut warnings = self.warnings.lock();
        match text {
            Some(text) => warnings.insert((kind, table), format!("{}: {text}", self.name(table))),
            None => warnings.remove(&(kind, table)),
        };
    }

    /// Clears the warnings about settings that can be read by now: those of a new topic, or after a grant.
    pub fn recheck_policies(&self) {
        let blind: Vec<_> = self.warnings.lock().keys().filter(|(kind, _)| *kind == Warning::UnknownPolicy).map(|key| key.1).collect();
        for table in blind {
            match self.policy(table) {
                Ok(Some(_)) => self.warn(table, Warning::UnknownPolicy, None),
                Ok(None) => {}
                Err(_) => return,
            }
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        self.warnings.lock().values().cloned().collect()
    }
}

pub(super) fn format_of(address: &Address, table: SourceTable) -> Result<Arc<Format>> {
    let options = Options::parse(address, &table.options).map_err(|why| Failure::incompatible(why).context(&table.name))?;
    Ok(Arc::new(Format::new(table, options)))
}
