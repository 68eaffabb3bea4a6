//! Labels from the attributes of resources and data points.

use super::{Options, names};
use crate::collector::{Checked, invalid, push_label};
use crate::protobuf::Message;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;
use series_model::NAME_LABEL;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// These resource attributes make `job` and `instance`.
const IDENTIFYING: [&str; 3] = ["service.namespace", "service.name", "service.instance.id"];
/// Without an `instance`, these tell apart the resources that send the same metrics.
const DISTINGUISHING: [&str; 5] = ["k8s.pod.name", "k8s.pod.uid", "container.id", "host.name", "host.id"];
/// The limits on an attribute that is a list or a map.
const MAX_DEPTH: usize = 16;
const MAX_NESTED_BYTES: usize = 1 << 20;

pub type Labels<'a> = BTreeMap<Cow<'a, str>, Cow<'a, str>>;
type Attribute<'a> = (&'a str, Cow<'a, str>);

/// The labels that a resource contributes.
pub struct Resource<'a> {
    /// `job` and `instance`, which replace attributes of a point.
    identity: Labels<'a>,
    /// Attributes of a point replace these.
    promoted: Labels<'a>,
    /// The labels of `target_info`, if the resource has an identity and further attributes.
    pub info: Option<Labels<'a>>,
    /// All attributes, sorted by key.
    pub attributes: Vec<Attribute<'a>>,
}

impl<'a> Resource<'a> {
    pub fn parse(message: Message<'a>, options: Options<'_>) -> Checked<Self> {
        let all = attributes(message, 1)?;
        let [namespace, name, instance] = IDENTIFYING.map(|key| all.iter().find(|found| found.0 == key).map(|found| found.1.clone()));
        let job = name.map(|name| if let Some(namespace) = namespace { format!("{namespace}/{name}").into() } else { name });
        let identity = [("job", job), ("instance", instance)].into_iter();
        let identity: Labels = identity.filter_map(|(label, value)| Some((label.into(), value.filter(|text| !text.is_empty())?))).collect();
        let promoted = labels(all.iter().filter(|(key, _)| options.promoted.iter().any(|promoted| promoted == key)).cloned(), options)?;
        let mut info = labels(all.iter().filter(|(key, _)| !IDENTIFYING.contains(key)).cloned(), options)?;
        let has_details = !info.is_empty();
        info.extend(identity.clone());
        let is_useful = has_details && (info.contains_key("job") || info.contains_key("instance"));
        Ok(Self { identity, promoted, info: is_useful.then_some(info), attributes: all })
    }

    /// The size of the text that each point gets.
    pub fn bytes(&self) -> usize {
        self.identity.iter().chain(&self.promoted).map(|(name, value)| name.len() + value.len()).sum()
    }

    /// A warning if the `labels` of a point do not tell its pod, container or host from those of other requests.
    pub fn lost_identity(&self, labels: &Labels<'_>) -> Option<String> {
        let value_of = |key: &str| self.attributes.iter().find(|found| found.0 == key).map(|found| &*found.1);
        let is_kept = |key: &&str| value_of(key).is_some_and(|value| labels.values().any(|label| **label == *value));
        if labels.contains_key("instance") || DISTINGUISHING.iter().any(is_kept) {
            return None;
        }
        let key = DISTINGUISHING.into_iter().find(|key| value_of(key).is_some())?;
        Some(format!("resources that differ only in \"{key}\" write the same series; add it to promote_resource_attributes"))
    }

    /// The labels of a data point that has its attributes in `field`.
    pub fn labels_of<'p>(&'p self, point: Message<'p>, field: u64, options: Options<'_>) -> Checked<Labels<'p>> {
        let mut all = labels(attributes(point, field)?.into_iter(), options)?;
        for (name, value) in &self.promoted {
            all.entry(Cow::Borrowed(name)).or_insert(Cow::Borrowed(value));
        }
        all.extend(self.identity.iter().map(|(name, value)| (Cow::Borrowed(&**name), Cow::Borrowed(&**value))));
        Ok(all)
    }
}

/// Attributes that get the same label have their values joined by semicolons.
fn labels<'a>(attributes: impl Iterator<Item = Attribute<'a>>, options: Options<'_>) -> Checked<Labels<'a>> {
    let mut labels = Labels::new();
    for (key, value) in attributes.filter(|(key, value)| *key != NAME_LABEL && !value.is_empty()) {
        let name = if options.keep_names {
            key.into()
        } else {
            names::check_translatable(key)?;
            names::label(key)
        };
        labels.entry(name).and_modify(|known| known.to_mut().extend([";", &*value])).or_insert(value);
    }
    Ok(labels)
}

/// The `KeyValue` messages of a field, sorted by key.
fn attributes(message: Message<'_>, field: u64) -> Checked<Vec<Attribute<'_>>> {
    let mut all = Vec::new();
    for pair in message.messages(field) {
        let pair = pair?;
        push_label(&mut all, (pair.text_of(1)?, text(Message(pair.bytes_of(2)?))?))?;
    }
    all.sort_by_key(|attribute| attribute.0);
    Ok(all)
}

/// An `AnyValue` as a label value. Lists and maps become JSON.
fn text(value: Message<'_>) -> Checked<Cow<'_, str>> {
    if value.get(1)?.is_some() {
        return Ok(value.text_of(1)?.into());
    }
    Ok(match to_json(value, 0)? {
        Json::Null => "".into(),
        Json::String(text) => text.into(),
        other => other.to_string().into(),
    })
}

fn to_json(message: Message<'_>, depth: usize) -> Checked<Json> {
    if depth > MAX_DEPTH || message.0.len() > MAX_NESTED_BYTES {
        return Err(invalid(format!("an attribute has more than {MAX_DEPTH} levels or {MAX_NESTED_BYTES} bytes; simplify it")));
    }
    let member = |pair: Message<'_>| Checked::Ok((pair.text_of(1)?.to_owned(), to_json(Message(pair.bytes_of(2)?), depth + 1)?));
    let mut fields = message;
    Ok(match fields.field()? {
        Some((1, _)) => message.text_of(1)?.into(),
        Some((2, value)) => (value.integer()? != 0).into(),
        Some((3, value)) => value.integer()?.into(),
        Some((4, value)) => number(value.double()?),
        Some((5, list)) => Message(list.bytes()?).messages(1).map(|item| to_json(item?, depth + 1)).collect::<Checked<_>>()?,
        Some((6, map)) => {
            Json::from_iter(Message(map.bytes()?).messages(1).map(|pair| member(pair?)).collect::<Checked<BTreeMap<_, _>>>()?)
        }
        Some((7, value)) => STANDARD.encode(value.bytes()?).into(),
        _ => Json::Null,
    })
}

/// A whole number has no fraction.
fn number(value: f64) -> Json {
    match value {
        _ if !value.is_finite() => value.to_string().replace("inf", "Infinity").into(),
        _ if value as i64 as f64 == value => (value as i64).into(),
        _ => value.into(),
    }
}
