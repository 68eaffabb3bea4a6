//! A role's settings in layers. From the lowest: built-in defaults, defaults that fit the memory limit, the `--config` file, the
//! environment, options.
//!
//! Options, variables and what is asked of a file are made from the schema, so that each setting is defined once.

use super::file::{Mapping, SettingsFile};
use super::fit;
use super::schema::{Field, Kind, RoleConfig, SettingList, fields};
use anyhow::{Result, anyhow};
use clap::builder::PossibleValuesParser;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use derived::definition::yaml::Node;
use protocol::config::{GatewayConfig, MasterConfig, TabletServerConfig};
use serde_json::Value;
use std::marker::PhantomData;
use std::path::PathBuf;

/// Options of `stele master`.
pub type MasterArgs = Settings<MasterConfig>;
/// Options of `stele tabletserver`.
pub type TabletServerArgs = Settings<TabletServerConfig>;
/// Options of `stele gateway`.
pub type GatewayArgs = Settings<GatewayConfig>;

/// The option that names the settings file.
pub const FILE: &str = "config";

/// What a role was told on its command line and in its environment.
#[derive(Clone, Debug)]
pub struct Settings<T> {
    file: Option<PathBuf>,
    /// By options and variables.
    given: Mapping,
    /// The names in `given` that come from variables.
    variables: Vec<String>,
    role: PhantomData<T>,
}

impl<T: SettingList> Settings<T> {
    /// Whether this setting's value comes from its environment variable.
    pub fn is_variable(&self, name: &str) -> bool {
        self.variables.iter().any(|variable| variable == name)
    }

    /// Reads the settings file, if there is one.
    pub fn layers(&self) -> Result<Layers> {
        let file = self.file.as_deref().map(|path| SettingsFile::read(path, T::ROLE, &T::fields())).transpose()?;
        Ok(Layers { file: file.unwrap_or_default(), given: self.given.clone(), variables: self.variables.clone() })
    }
}

impl<T: RoleConfig> Settings<T> {
    /// All settings together.
    pub fn config(&self) -> Result<T> {
        let layers = self.layers()?;
        let config: T = layers.resolve(&Mapping::new())?;
        let Some(process) = config.process() else { return Ok(config) };
        let fitted: Mapping = fit::defaults(process)?.into_iter().map(|(name, value)| (name.into(), Value::from(value))).collect();
        layers.resolve(&fitted)
    }
}

/// The settings that the user has given.
#[derive(Debug, Default)]
pub struct Layers {
    file: SettingsFile,
    /// By options and variables.
    given: Mapping,
    /// The names in `given` that come from variables.
    variables: Vec<String>,
}

impl Layers {
    /// Whether this setting's value comes from its environment variable.
    pub fn is_variable(&self, name: &str) -> bool {
        self.variables.iter().any(|variable| variable == name)
    }

    /// Whether the user has given this setting.
    pub fn has(&self, name: &str) -> bool {
        self.given.contains_key(name) || self.file.settings.contains_key(name)
    }

    /// A role's configuration from these layers over `defaults`. Settings that the role does not have are ignored.
    pub fn resolve<T: RoleConfig>(&self, defaults: &Mapping) -> Result<T> {
        let mut settings = Mapping::new();
        for field in fields::<T>() {
            let name = field.name.as_str();
            if let Some(value) = [&self.given, &self.file.settings, defaults].into_iter().find_map(|layer| layer.get(name)) {
                settings.insert(name.into(), value.clone());
            }
        }
        serde_path_to_error::deserialize(Node(&settings.clone().into())).map_err(|e| {
            let (path, message) = (e.path().to_string(), e.into_inner().to_string());
            let name = path.split(['.', '[']).next().filter(|name| !name.is_empty());
            self.explain(name.or_else(|| flattened_cause::<T>(&settings, &message)).unwrap_or_default(), &message)
        })
    }

    /// Says where a wrong setting was given, and how a missing one can be.
    fn explain(&self, name: &str, message: &str) -> anyhow::Error {
        let file = &self.file;
        let ways = |name: &str| (name.replace('_', "-"), name.to_uppercase());
        if let Some((missing, _)) = message.strip_prefix("missing field `").and_then(|rest| rest.split_once('`')) {
            let (option, variable) = ways(missing);
            return anyhow!("'{missing}' is missing: give --{option}, set STELE_{variable}, or write it in the --config file");
        }
        if self.given.contains_key(name) {
            let (option, variable) = ways(name);
            return anyhow!("--{option} or STELE_{variable}: {message}");
        }
        if file.settings.contains_key(name) { anyhow!("{}: '{name}': {message}", file.place(name)) } else { anyhow!("settings: {message}") }
    }
}

/// An error in a flattened struct has no path. Its cause is the last setting without which the error changes.
fn flattened_cause<'a, T: RoleConfig>(settings: &'a Mapping, message: &str) -> Option<&'a str> {
    let (names, mut rest) = (settings.keys().map(String::as_str).collect::<Vec<_>>(), settings.clone());
    names.into_iter().rfind(|name| {
        rest.shift_remove(*name);
        T::deserialize(Node(&rest.clone().into())).err().is_none_or(|e| e.to_string() != message)
    })
}

fn argument(field: &Field) -> Arg {
    let default = field.default.as_ref().map(shown).filter(|d| !d.is_empty()).map_or_else(String::new, |d| format!(" [default: {d}]"));
    let arg = Arg::new(field.name.clone()).long(field.option()).env(field.variable()).help(format!("{}{default}", field.doc));
    // A value such as the webhook's URL may be a secret.
    let arg = arg.hide_env_values(field.name == "webhook").value_name(match field.kind {
        Kind::Number => "N",
        Kind::Switch => "true|false",
        _ => "VALUE",
    });
    match &field.kind {
        Kind::Text => arg,
        Kind::Number => arg.value_parser(value_parser!(u64)),
        Kind::Switch => arg.value_parser(value_parser!(bool)),
        Kind::List => arg.value_delimiter(',').action(ArgAction::Append),
        Kind::Choice(choices) => arg.value_parser(PossibleValuesParser::new(choices.clone())),
    }
}

/// A value as it is written after an option.
fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(all) => all.iter().map(shown).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

fn given(field: &Field, matches: &mut ArgMatches) -> Option<Value> {
    let name = field.name.as_str();
    match field.kind {
        Kind::Text | Kind::Choice(_) => matches.remove_one::<String>(name).map(Value::from),
        Kind::Number => matches.remove_one::<u64>(name).map(Value::from),
        Kind::Switch => matches.remove_one::<bool>(name).map(Value::from),
        Kind::List => matches.remove_many::<String>(name).map(|all| all.map(Value::from).collect()),
    }
}

impl<T: SettingList> Args for Settings<T> {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new(FILE).long(FILE).env("STELE_CONFIG").value_name("FILE").value_parser(value_parser!(PathBuf));
        let file = file.help("YAML file with the same settings; environment variables and options override it");
        T::customize(command.arg(file).args(T::fields().iter().map(argument)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<T: SettingList> FromArgMatches for Settings<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut matches = matches.clone();
        let file = matches.remove_one(FILE);
        let names = T::fields().into_iter().map(|field| field.name);
        let variables: Vec<String> = names.filter(|name| matches.value_source(name) == Some(ValueSource::EnvVariable)).collect();
        let given = T::fields().iter().filter_map(|f| Some((f.name.as_str().into(), given(f, &mut matches)?))).collect();
        Ok(Self { file, given, variables, role: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse<T: RoleConfig>(options: &[&str]) -> Settings<T> {
        let command = Settings::<T>::augment_args(Command::new("role"));
        let mut matches = command.try_get_matches_from([&["role"], options].concat()).unwrap();
        Settings::from_arg_matches_mut(&mut matches).unwrap()
    }

    fn with_file<T: RoleConfig>(text: &str, options: &[&str]) -> Result<T, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("role.yaml");
        std::fs::write(&file, text).unwrap();
        let settings = parse::<T>(&[&["--config", file.to_str().unwrap()], options].concat());
        settings.config().map_err(|e| format!("{e:#}"))
    }

    #[test]
    fn options_win_over_the_file_and_defaults_fill_in() {
        let config: MasterConfig = with_file("data_dir: /a\nstore: /b\n", &["--store", "/c"]).unwrap();
        assert_eq!((config.data_dir, config.store.as_str(), config.listen.port()), ("/a".into(), "/c", 7700));
        let text = "data_dir: /a\nstore: /b\nmasters: [a:1]\nlog: disk\nmemtable_bytes: 5\n";
        let config: TabletServerConfig = with_file(text, &["--masters", "b:2,c:3", "--disk-cache-bytes", "7"]).unwrap();
        assert_eq!((config.masters, config.memtable_bytes, config.disk_cache_bytes), (vec!["b:2".into(), "c:3".into()], 5, Some(7)));
        let config: GatewayConfig = with_file("", &["--masters", "b:2", "--runs", "false"]).unwrap();
        assert!(!config.runs && config.name.is_none());
    }

    #[test]
    fn what_is_missing_wrong_or_unknown_is_named_with_its_place() {
        let wrong = |text: &str, options: &[&str]| with_file::<TabletServerConfig>(text, options).unwrap_err();
        let missing = wrong("", &[]);
        assert!(missing.contains("--data-dir") && missing.contains("STELE_DATA_DIR"), "{missing}");
        let unknown = wrong("data_dir: /a\n\nsotre: /c\n", &[]);
        assert!(unknown.contains("role.yaml:3:1") && unknown.contains("did you mean 'store'?"), "{unknown}");
        let good = "data_dir: /a\nstore: /b\nmasters: []\n";
        let kind = wrong(&format!("{good}memtable_bytes: many\n"), &[]);
        assert!(kind.contains("role.yaml:4:1: 'memtable_bytes'") && kind.contains("many"), "{kind}");
        let option = wrong(good, &["--listen", "nowhere"]);
        assert!(option.contains("--listen or STELE_LISTEN"), "{option}");
        let syntax = wrong("data_dir: [/a\n", &[]);
        assert!(syntax.contains("role.yaml:"), "{syntax}");
    }
}
