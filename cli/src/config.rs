//! `stele config`: prints a role's settings schema, an example file, or the effective settings.

use crate::role::{Field, GatewayArgs, Kind, MasterArgs, RoleConfig, Settings, TabletServerArgs, UpArgs, UpConfig, fields, schema};
use anyhow::Result;
use clap::{Subcommand, ValueEnum};
use protocol::config::{GatewayConfig, MasterConfig, TabletServerConfig};
use reqwest::Url;
use serde_json::Value;
use std::fmt::Write;
use std::process::ExitCode;
use unicode_width::UnicodeWidthStr;

/// The display width at which comments wrap.
const MAX_COMMENT_WIDTH: usize = 100;

/// Subcommands of `stele config`.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the JSON schema of a role's settings.
    Schema {
        /// The server role.
        role: Role,
    },
    /// Print a YAML file with all settings of a role, their descriptions and their defaults.
    Example {
        /// The server role.
        role: Role,
    },
    /// Print a role's effective settings for the given file, options, environment variables and memory limit.
    #[command(subcommand)]
    Show(ShowCommand),
}

/// A role.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Role {
    Master,
    Tabletserver,
    Gateway,
}

/// A role and its options.
#[derive(Debug, Subcommand)]
pub enum ShowCommand {
    /// Print a master's effective settings.
    Master(MasterArgs),
    /// Print a tablet server's effective settings.
    Tabletserver(TabletServerArgs),
    /// Print a gateway's effective settings.
    Gateway(GatewayArgs),
    /// Print the effective settings of `stele up`.
    Up(UpArgs),
}

/// Shows it.
pub fn run(command: ConfigCommand) -> Result<ExitCode> {
    let text = match command {
        ConfigCommand::Schema { role } => {
            format!("{:#}\n", of(role, schema::<MasterConfig>, schema::<TabletServerConfig>, schema::<GatewayConfig>))
        }
        ConfigCommand::Example { role } => of(role, example::<MasterConfig>, example::<TabletServerConfig>, example::<GatewayConfig>)?,
        ConfigCommand::Show(ShowCommand::Master(settings)) => show(&settings)?,
        ConfigCommand::Show(ShowCommand::Tabletserver(settings)) => show(&settings)?,
        ConfigCommand::Show(ShowCommand::Gateway(settings)) => show(&settings)?,
        ConfigCommand::Show(ShowCommand::Up(settings)) => redacted(UpConfig::of(&settings.layers()?)?.values()?.into())?,
    };
    print!("{text}");
    Ok(ExitCode::SUCCESS)
}

fn of<T>(role: Role, master: fn() -> T, tabletserver: fn() -> T, gateway: fn() -> T) -> T {
    match role {
        Role::Master => master(),
        Role::Tabletserver => tabletserver(),
        Role::Gateway => gateway(),
    }
}

fn show<T: RoleConfig>(settings: &Settings<T>) -> Result<String> {
    redacted(serde_json::to_value(settings.config()?)?)
}

/// The settings as YAML. Secrets are in files, except that the path of a webhook is often its credential.
fn redacted(mut settings: Value) -> Result<String> {
    if let Some(Value::String(webhook)) = settings.get_mut("webhook") {
        let origin = Url::parse(webhook).map(|url| format!("{}/", url.origin().ascii_serialization()));
        *webhook = format!("{}<redacted>", origin.unwrap_or_default());
    }
    Ok(derived::definition::yaml::write(&settings)?)
}

/// Settings that have a default are commented out.
fn example<T: RoleConfig>() -> Result<String> {
    let mut out = format!("# Settings of a {}. Options and environment variables override this file.\n", T::ROLE);
    for field in fields::<T>() {
        out.push('\n');
        for line in wrapped(&field.doc) {
            writeln!(out, "# {line}")?;
        }
        writeln!(out, "# option --{}, environment {}{}", field.option(), field.variable(), choices(&field))?;
        let value = field.default.as_ref().or(field.example.as_ref());
        let line = match value {
            Some(value) => format!("{}: {}", field.name, serde_json::to_string(value)?),
            None => format!("{}:", field.name),
        };
        writeln!(out, "{}{line}", if field.required { "" } else { "# " })?;
    }
    Ok(out)
}

fn choices(field: &Field) -> String {
    match &field.kind {
        Kind::Choice(all) => format!("; one of {}", all.join(", ")),
        _ => String::new(),
    }
}

fn wrapped(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let last = lines.len() - 1;
        match &mut lines[last] {
            line if line.is_empty() => line.push_str(word),
            line if line.width() + word.width() < MAX_COMMENT_WIDTH => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads_back<T: RoleConfig + PartialEq>() {
        let text = example::<T>().unwrap();
        let as_it_is: T = derived::definition::yaml::read("test.yaml", &text).unwrap();
        // With every setting said.
        let all: String = text
            .lines()
            .map(|l| {
                l.strip_prefix("# ")
                    .filter(|l| fields::<T>().iter().any(|f| l.starts_with(&format!("{}:", f.name))))
                    .unwrap_or(l)
                    .to_owned()
                    + "\n"
            })
            .collect();
        let said: T = derived::definition::yaml::read("test.yaml", &all).unwrap();
        assert!(all.lines().filter(|l| !l.starts_with('#') && !l.is_empty()).count() == fields::<T>().len(), "{all}");
        for (name, value) in serde_json::to_value(&as_it_is).unwrap().as_object().unwrap() {
            let default = fields::<T>().into_iter().find(|f| f.name == *name).unwrap().default;
            if let Some(default) = default {
                assert_eq!((value, &serde_json::to_value(&said).unwrap()[name]), (&default, &default), "{name}");
            }
        }
    }

    #[test]
    fn the_examples_are_configurations() {
        reads_back::<MasterConfig>();
        reads_back::<TabletServerConfig>();
        reads_back::<GatewayConfig>();
    }
}
