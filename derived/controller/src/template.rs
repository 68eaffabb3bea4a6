//! The pod template: a Pod manifest and a table in, the table's pod out.

use common::{Error, Result};
use k8s_openapi::api::core::v1::{Container, EnvVar, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use protocol::catalog::PodResources;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::path::Path;

/// The label by which a controller finds its pods. Its value is the instance.
pub const CONTROLLER_LABEL: &str = "stele/controller";
/// The annotation that names a pod's table. A table name can be too long for a label.
pub const TABLE_ANNOTATION: &str = "stele/table";
/// The annotation with the hash of the template and the resources that a pod was made from.
pub const REVISION_ANNOTATION: &str = "stele/revision";
/// Bytes of a DNS label. A pod's name is also its host name.
const MAX_NAME_BYTES: usize = 63;
/// Hexadecimal digits of a [`hash`].
const HASH_DIGITS: usize = 16;

/// A validated Pod manifest whose first container is the updater.
#[derive(Clone, Debug)]
pub struct Template {
    instance: String,
    pod: Pod,
    container: String,
    hash: String,
}

impl Template {
    /// Reads a manifest in YAML.
    pub fn read(path: &Path, instance: &str) -> Result<Self> {
        check_label("instance", instance)?;
        let parsed = std::fs::read_to_string(path).map_err(|e| e.to_string()).and_then(|text| Self::parse(&text, instance));
        parsed.map_err(|why| Error::invalid(format!("cannot use the pod template '{}': {why}", path.display())))
    }

    fn parse(text: &str, instance: &str) -> Result<Self, String> {
        let options = || serde_saphyr::serde_yaml! { with_snippet: false };
        let pod: Pod = serde_saphyr::from_str_with_options(text, options()).map_err(|e| format!("it is not a Pod manifest: {e}"))?;
        let updater = pod.spec.as_ref().and_then(|spec| spec.containers.first());
        let updater = updater.filter(|container| !container.name.is_empty() && container.image.is_some());
        let container = updater.ok_or("the first entry of spec.containers must be the updater, with a name and an image")?.name.clone();
        let json = serde_json::to_string(&pod).map_err(|e| e.to_string())?;
        let given: Value = serde_saphyr::from_str_with_options(text, options()).map_err(|e| e.to_string())?;
        if let Some(path) = dropped_field(&given, &serde_json::to_value(&pod).map_err(|e| e.to_string())?) {
            return Err(format!("'{path}' is not a field of a Pod in Kubernetes 1.34: correct or remove it"));
        }
        Ok(Self { instance: instance.to_owned(), pod, container, hash: hash(&[&json]) })
    }

    /// The value of [`CONTROLLER_LABEL`] on this controller's pods.
    pub fn instance(&self) -> &str {
        &self.instance
    }

    /// The name of the updater's container.
    pub fn container(&self) -> &str {
        &self.container
    }

    /// The name of a table's pod: a DNS label with a readable prefix. The hash separates tables whose prefixes are equal.
    pub fn pod_name(&self, table: &str) -> String {
        let readable = format!("{}-{table}", self.instance);
        let safe = readable.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' });
        let prefix: String = safe.take(MAX_NAME_BYTES - HASH_DIGITS - 1).collect();
        format!("{}-{}", prefix.trim_end_matches('-'), hash(&[&self.instance, table]))
    }

    /// The value of [`REVISION_ANNOTATION`] for a pod with these resources.
    pub fn revision(&self, resources: &PodResources) -> String {
        hash(&[&self.hash, resources.cpu.as_deref().unwrap_or_default(), resources.memory.as_deref().unwrap_or_default()])
    }

    /// The pod of a table.
    pub fn pod(&self, table: &str, resources: &PodResources, owner: Option<&OwnerReference>) -> Pod {
        let name = self.pod_name(table);
        let mut labels = self.pod.metadata.labels.clone().unwrap_or_default();
        labels.insert(CONTROLLER_LABEL.to_owned(), self.instance.clone());
        let mut annotations = self.pod.metadata.annotations.clone().unwrap_or_default();
        annotations.insert(TABLE_ANNOTATION.to_owned(), table.to_owned());
        annotations.insert(REVISION_ANNOTATION.to_owned(), self.revision(resources));
        let mut spec = self.pod.spec.clone();
        if let Some(updater) = spec.as_mut().and_then(|spec| spec.containers.first_mut()) {
            updater.args = Some(["updater", "--watch", "--table", table].map(str::to_owned).to_vec());
            let env = updater.env.get_or_insert_default();
            env.retain(|variable| variable.name != "STELE_NAME");
            env.push(EnvVar { name: "STELE_NAME".to_owned(), value: Some(name.clone()), ..EnvVar::default() });
            set_resources(updater, resources);
        }
        let metadata = ObjectMeta {
            name: Some(name),
            labels: Some(labels),
            annotations: Some(annotations),
            owner_references: owner.map(|owner| vec![owner.clone()]),
            ..ObjectMeta::default()
        };
        Pod { metadata, spec, status: None }
    }
}

/// The path of a field that is `given` but not `kept`. The Pod type ignores unknown fields.
fn dropped_field(given: &Value, kept: &Value) -> Option<String> {
    let within = |name: String, given, kept| dropped_field(given, kept).map(|path| format!("{name}.{path}"));
    match given {
        Value::Object(fields) => fields.iter().filter(|(_, value)| !value.is_null()).find_map(|(name, value)| match kept.get(name) {
            Some(kept) => within(name.clone(), value, kept),
            None => Some(name.clone()),
        }),
        Value::Array(items) => items.iter().enumerate().find_map(|(n, item)| within(n.to_string(), item, &kept[n])),
        _ => None,
    }
}

/// Memory sets the request and the limit. CPU sets the request, and the limit only if the template has one.
fn set_resources(updater: &mut Container, resources: &PodResources) {
    for (key, value) in [("cpu", &resources.cpu), ("memory", &resources.memory)] {
        let Some(value) = value else { continue };
        let all = updater.resources.get_or_insert_default();
        all.requests.get_or_insert_default().insert(key.to_owned(), Quantity(value.clone()));
        if key == "memory" || all.limits.as_ref().is_some_and(|limits| limits.contains_key(key)) {
            all.limits.get_or_insert_default().insert(key.to_owned(), Quantity(value.clone()));
        }
    }
}

/// Checks that the setting `what` is a DNS label.
pub fn check_label(what: &str, value: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=MAX_NAME_BYTES).contains(&value.len()) && value.bytes().all(is_allowed) && !value.starts_with('-') && !value.ends_with('-') {
        return Ok(());
    }
    Err(Error::invalid(format!("{what} '{value}' is not a DNS label: use 1 to 63 lower case letters, digits and inner hyphens")))
}

/// The first 64 bits of the SHA-256 of `parts`.
fn hash(parts: &[&str]) -> String {
    let digest = Sha256::digest(parts.join("\0").as_bytes());
    format!("{:016x}", digest.iter().take(HASH_DIGITS / 2).fold(0_u64, |all, byte| (all << 8) | u64::from(*byte)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::collections::BTreeSet;

    const MANIFEST: &str = "apiVersion: v1
kind: Pod
metadata: {name: ignored, labels: {app: stele}}
spec:
  containers:
    - name: updater
      image: stele
      env: [{name: STELE_NAME, value: old}, {name: STELE_LOG, value: debug}]
      resources: {requests: {cpu: 100m, memory: 1Gi}, limits: {memory: 1Gi}}
";

    #[test]
    fn names_are_distinct_dns_labels() {
        let long = "x".repeat(120);
        let tables = ["a.b_c", "a_b.c", "a__b.c", "_._", &format!("a.{long}1"), &format!("a.{long}2")].map(str::to_owned);
        let mut names = BTreeSet::new();
        for instance in ["stele", "stele-a", &"i".repeat(63)] {
            let template = Template::parse(MANIFEST, instance).unwrap();
            for name in tables.iter().map(|table| template.pod_name(table)) {
                check_label("name", &name).unwrap();
                assert!(names.insert(name));
            }
        }
    }

    #[test]
    fn a_pod_has_its_table_and_resources_over_the_template() {
        let template = Template::parse(MANIFEST, "stele").unwrap();
        let resources = PodResources { cpu: Some("2".into()), memory: Some("8Gi".into()) };
        let pod = serde_json::to_value(template.pod("app.daily", &resources, None)).unwrap();
        let (name, updater) = (template.pod_name("app.daily"), &pod["spec"]["containers"][0]);
        assert!(name.starts_with("stele-app-daily-") && pod["metadata"]["name"] == name.as_str(), "{pod}");
        assert_eq!(pod["metadata"]["labels"], json!({ "app": "stele", "stele/controller": "stele" }));
        assert_eq!(updater["args"], json!(["updater", "--watch", "--table", "app.daily"]));
        assert_eq!(updater["env"], json!([{ "name": "STELE_LOG", "value": "debug" }, { "name": "STELE_NAME", "value": name }]));
        assert_eq!(updater["resources"], json!({ "requests": { "cpu": "2", "memory": "8Gi" }, "limits": { "memory": "8Gi" } }));
        let newer = Template::parse(&MANIFEST.replace("image: stele", "image: stele2"), "stele").unwrap();
        assert_ne!(template.revision(&resources), newer.revision(&resources));
        assert_ne!(template.revision(&resources), template.revision(&PodResources::default()));
    }

    #[test]
    fn a_wrong_template_or_instance_is_refused() {
        assert!(Template::parse(&MANIFEST.replace("kind: Pod", "kind: Job"), "stele").unwrap_err().contains("not a Pod manifest"));
        assert!(Template::parse("apiVersion: v1\nkind: Pod\n", "stele").unwrap_err().contains("spec.containers"));
        let typo = Template::parse(&MANIFEST.replace("resources:", "resorces:"), "stele").unwrap_err();
        assert!(typo.contains("'spec.containers.0.resorces' is not a field"), "{typo}");
        assert!(Template::read(Path::new("no-such.yaml"), "stele").unwrap_err().message.contains("no-such.yaml"));
        assert!(Template::read(Path::new("no-such.yaml"), "My_Stele").unwrap_err().message.contains("instance 'My_Stele'"));
    }
}
