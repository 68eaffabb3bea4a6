//! Discovery: proposes a key and columns for each topic, from its cleanup policy and its last messages. All calls block.

use crate::brokers::{Brokers, TIMEOUT};
use crate::observer::{Observer, failure};
use crate::rows::{self, KEY, OFFSET, PARTITION, json_of};
use crate::sampler::Sampler;
use common::value::ValueType;
use common::value::text::is_json;
use connector_api::{DiscoveredTable, Failure, Result, document};
use rdkafka::Message;
use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::message::OwnedMessage;

pub(crate) fn run(brokers: &Brokers) -> Result<Vec<DiscoveredTable>> {
    let (sampler, mut topics) = (Sampler::new(brokers)?, brokers.topics()?);
    let admin = brokers.settings.create_with_context(Observer::default()).map_err(failure)?;
    topics.retain(|name| !name.starts_with("__"));
    topics.sort();
    let propose = |name: String| {
        let key_type = brokers.key_type.unwrap_or(ValueType::String);
        let (key, key_type) = match is_compacted(&admin, &name) {
            true => (vec![KEY.into()], if key_type == ValueType::Json { ValueType::String } else { key_type }),
            false => (vec![PARTITION.into(), OFFSET.into()], key_type),
        };
        match sampler.sample(&name).and_then(|messages| columns(&messages, key_type)) {
            Ok(columns) => DiscoveredTable { name, key, columns, ..Default::default() },
            Err(failure) => DiscoveredTable { name, obstacle: Some(failure.message), ..Default::default() },
        }
    };
    Ok(topics.into_iter().map(propose).collect())
}

/// False if the user may not read the topic's settings.
fn is_compacted(admin: &AdminClient<Observer>, topic: &str) -> bool {
    let (resources, options) = ([ResourceSpecifier::Topic(topic)], AdminOptions::new().request_timeout(Some(TIMEOUT)));
    let reply = futures::executor::block_on(admin.describe_configs(&resources, &options)).unwrap_or_default();
    reply.iter().flatten().filter_map(|settings| settings.get("cleanup.policy")?.value.as_ref()).any(|policy| policy.contains("compact"))
}

fn columns(messages: &[OwnedMessage], key_type: ValueType) -> Result<Vec<(String, ValueType)>> {
    let values = || messages.iter().filter_map(Message::payload);
    let documents: Vec<_> = values().filter_map(|value| str::from_utf8(json_of(value)).ok()).filter(|text| is_json(text)).collect();
    if documents.is_empty() && values().next().is_some() {
        return Err(Failure::incompatible("its messages are not JSON"));
    }
    if key_type != ValueType::Bytes && messages.iter().filter_map(Message::key).any(|key| str::from_utf8(json_of(key)).is_err()) {
        return Err(Failure::incompatible("its keys are not text: set the option key_format=bytes"));
    }
    let (fixed, mut inferred) = (rows::columns(key_type), document::infer(documents));
    inferred.retain(|(path, _)| fixed.iter().all(|(name, _)| path.split('.').next() != Some(*name)));
    let [metadata @ .., rest] = fixed.map(|(name, ty)| (name.to_owned(), ty));
    Ok(metadata.into_iter().chain(inferred).chain([rest]).collect())
}
