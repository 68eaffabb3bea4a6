//! The settings of a role as data, read from the one definition in [`protocol::config`].

use super::fit::Process;
use clap::Command;
use protocol::config::{GatewayConfig, MasterConfig, TabletServerConfig};
use schemars::JsonSchema;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

/// The settings that a command takes.
pub trait SettingList: Clone + Send + Sync + std::fmt::Debug + 'static {
    /// The name of the role in messages.
    const ROLE: &'static str;

    /// All settings, in the order of the help text.
    fn fields() -> Vec<Field>;

    /// Adjusts the options that were generated from [`Self::fields`].
    fn customize(command: Command) -> Command {
        command
    }
}

/// The configuration of a role.
pub trait RoleConfig: SettingList + Serialize + DeserializeOwned + JsonSchema {
    /// How the role's memory settings follow a memory limit, if it has any.
    fn process(&self) -> Option<Process>;
}

impl SettingList for MasterConfig {
    const ROLE: &'static str = "master";

    fn fields() -> Vec<Field> {
        fields::<Self>()
    }
}

impl RoleConfig for MasterConfig {
    fn process(&self) -> Option<Process> {
        None
    }
}

impl SettingList for TabletServerConfig {
    const ROLE: &'static str = "tablet server";

    fn fields() -> Vec<Field> {
        fields::<Self>()
    }
}

impl RoleConfig for TabletServerConfig {
    fn process(&self) -> Option<Process> {
        Some(Process::TabletServer)
    }
}

impl SettingList for GatewayConfig {
    const ROLE: &'static str = "gateway";

    fn fields() -> Vec<Field> {
        fields::<Self>()
    }
}

impl RoleConfig for GatewayConfig {
    fn process(&self) -> Option<Process> {
        Some(Process::Gateway { runs: self.runs })
    }
}

/// What a setting takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Number,
    Switch,
    /// Several texts.
    List,
    /// One of these.
    Choice(Vec<String>),
}

/// One setting.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// As in a file.
    pub name: String,
    /// What it is.
    pub doc: String,
    pub kind: Kind,
    /// What it is if nobody says; `None` if somebody must, or if the text says it.
    pub default: Option<Value>,
    /// What it might be.
    pub example: Option<Value>,
    pub required: bool,
}

impl Field {
    /// Its option on the command line, without dashes in front.
    pub fn option(&self) -> String {
        self.name.replace('_', "-")
    }

    /// Its environment variable.
    pub fn variable(&self) -> String {
        // `STELE_LOG` filters what a process says.
        let name = if self.name == "log" { "log_kind" } else { &self.name };
        format!("STELE_{}", name.to_uppercase())
    }
}

/// The JSON schema of a role's settings.
pub fn schema<T: RoleConfig>() -> Value {
    schemars::schema_for!(T).to_value()
}

/// All settings of a role, in the order of their definition.
pub fn fields<T: RoleConfig>() -> Vec<Field> {
    let schema = schema::<T>();
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let properties = schema["properties"].as_object().into_iter().flatten();
    let field = |(name, property): (&String, &Value)| Field {
        name: name.clone(),
        doc: text(&property["description"]),
        kind: kind(&schema, property),
        default: property.get("default").filter(|d| !d.is_null()).cloned(),
        example: property["examples"].get(0).cloned(),
        required: required.contains(&Value::from(name.as_str())),
    };
    properties.map(field).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ")
}

fn kind(schema: &Value, property: &Value) -> Kind {
    let target = property["$ref"].as_str().and_then(|to| schema.pointer(to.strip_prefix('#')?)).unwrap_or(property);
    if let Some(choices) = target["oneOf"].as_array() {
        return Kind::Choice(choices.iter().filter_map(|c| Some(c["const"].as_str()?.to_owned())).collect());
    }
    // An optional setting has two types; the other one is null.
    let is = |kind: &str| target["type"] == kind || target["type"].as_array().is_some_and(|all| all.iter().any(|t| t == kind));
    match () {
        () if is("integer") => Kind::Number,
        () if is("boolean") => Kind::Switch,
        () if is("array") => Kind::List,
        () => Kind::Text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_described_and_of_a_known_kind() {
        for fields in [fields::<MasterConfig>(), fields::<TabletServerConfig>(), fields::<GatewayConfig>()] {
            for field in &fields {
                assert!(field.doc.len() > 10, "{field:?}");
                assert!(field.default.is_some() || field.example.is_some(), "{field:?}");
                assert_ne!(field.variable(), "STELE_LOG", "that one says what is logged");
            }
        }
        let server = fields::<TabletServerConfig>();
        let kind = |name: &str| server.iter().find(|f| f.name == name).unwrap().kind.clone();
        assert_eq!(kind("log"), Kind::Choice(vec!["object".into(), "disk".into(), "replicated".into()]));
        assert_eq!([kind("disk_cache_bytes"), kind("masters"), kind("store")], [Kind::Number, Kind::List, Kind::Text]);
        assert_eq!(server.iter().filter(|f| f.required).count(), 3);
    }
}
