//! Placement: whether a table runs in the gateways or in its own pod, from its definition and the defaults in `stele.yaml`.

use super::problem::Problem;
use protocol::catalog::PodResources;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The lowest memory of a pod in bytes. It holds the updater and one worker.
const MIN_POD_MEMORY_BYTES: f64 = 512.0 * MIB;
const MIB: f64 = 1024.0 * 1024.0;
/// Kubernetes caps quantities at 2^63 - 1, and counts CPU in thousandths.
const MAX_QUANTITY: f64 = 9e15;
const CPU_SUFFIXES: [(&str, f64); 2] = [("", 1000.0), ("m", 1.0)];
const MEMORY_SUFFIXES: [(&str, f64); 9] =
    [("", 1.0), ("k", 1e3), ("M", 1e6), ("G", 1e9), ("T", 1e12), ("Ki", 1024.0), ("Mi", MIB), ("Gi", 1024.0 * MIB), ("Ti", MIB * MIB)];

/// Which process computes a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunnerKind {
    /// The gateways compute the table, along with the others.
    Gateway,
    /// The table has its own Kubernetes pod. Without `pod_runners`, the gateways compute it.
    Pod,
}

/// The resources of a table's pod, as Kubernetes quantities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Resources {
    /// The CPU request, such as `500m` or `2`. Default: the pod template's.
    pub cpu: Option<Value>,
    /// The memory request and limit, such as `2Gi`, and at least `512Mi`. Default: the pod template's.
    pub memory: Option<Value>,
}

impl Resources {
    /// The form that the catalog stores.
    pub(crate) fn compiled(&self) -> PodResources {
        PodResources { cpu: self.cpu.as_ref().map(text), memory: self.memory.as_ref().map(text) }
    }

    /// Validates the quantities. `path` leads to the `resources` key in `yaml`.
    pub(super) fn check(&self, file: &str, yaml: &str, path: &[&str]) -> Result<(), Problem> {
        let problem = |key: &str, why: String| {
            let path: Vec<&str> = path.iter().copied().chain([key]).collect();
            Problem::at_path(file, yaml, &path, format!("resources: {key}: {why}"))
        };
        let PodResources { cpu, memory } = self.compiled();
        if let Some(cpu) = cpu.filter(|cpu| !quantity(cpu, &CPU_SUFFIXES).is_some_and(|millis| millis >= 1.0)) {
            return Err(problem("cpu", format!("'{cpu}' is not a Kubernetes CPU quantity of at least 1m: write 500m or 2")));
        }
        let Some(memory) = memory else { return Ok(()) };
        match quantity(&memory, &MEMORY_SUFFIXES) {
            None => Err(problem("memory", format!("'{memory}' is not a Kubernetes memory quantity: write 512Mi or 2Gi"))),
            Some(bytes) if bytes < MIN_POD_MEMORY_BYTES => {
                Err(problem("memory", format!("{memory} is less than an updater and its worker need: write 512Mi or more")))
            }
            Some(_) => Ok(()),
        }
    }

    /// Whether the pod's memory is known to be less than `bytes`.
    pub(crate) fn has_less_memory_than(&self, bytes: u64) -> bool {
        self.memory.as_ref().and_then(|memory| quantity(&text(memory), &MEMORY_SUFFIXES)).is_some_and(|pod| pod < bytes as f64)
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Parses a non-negative number with one of `suffixes`, and multiplies it by that suffix's factor.
fn quantity(text: &str, suffixes: &[(&str, f64)]) -> Option<f64> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let (_, factor) = suffixes.iter().find(|(suffix, _)| *suffix == &text[number.len()..])?;
    // An exponent is itself a suffix, so it cannot precede another one.
    let has_two_suffixes = number.len() < text.len() && number.contains(['e', 'E']);
    let value = number.parse::<f64>().ok()? * factor;
    (!has_two_suffixes && (0.0..=MAX_QUANTITY).contains(&value)).then_some(value)
}

/// The placement keys of one definition, or of one folder's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Placement {
    pub(crate) runner: Option<RunnerKind>,
    pub(crate) resources: Option<Resources>,
}

/// The `defaults` of `stele.yaml`, by folder. The folder `derived` covers the whole project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(crate) struct Defaults(BTreeMap<String, Placement>);

impl Defaults {
    /// Validates the defaults, which `yaml` holds. `definitions` are the paths of the project's definitions.
    pub(crate) fn check(&self, file: &str, yaml: &str, definitions: &[&str]) -> Result<(), Problem> {
        for (folder, placement) in &self.0 {
            let path = ["defaults", folder.as_str(), "resources"];
            if folder != "derived" && !definitions.iter().any(|definition| is_in(definition, folder)) {
                let message = format!("defaults: no definition is in a folder '{folder}': write `derived`, or one of its subfolders");
                return Err(Problem::at_path(file, yaml, &path[..2], message));
            }
            let Some(resources) = &placement.resources else { continue };
            if placement.runner == Some(RunnerKind::Gateway) {
                return Err(Problem::at_path(file, yaml, &path, "resources: they have an effect only with `runner: pod`"));
            }
            resources.check(file, yaml, &path)?;
        }
        Ok(())
    }

    /// The pod resources of the definition in `file`, or `None` if gateways run it. For each key, the definition's own value wins,
    /// and then that of the deepest folder.
    pub(crate) fn resolve(&self, file: &str, own: &Placement) -> Option<Resources> {
        // A folder sorts before its subfolders.
        let folders = self.0.iter().rev().filter(|(folder, _)| is_in(file, folder)).map(|(_, placement)| placement);
        let levels: Vec<&Placement> = std::iter::once(own).chain(folders).collect();
        let resources = || levels.iter().filter_map(|level| level.resources.as_ref());
        (levels.iter().find_map(|level| level.runner) == Some(RunnerKind::Pod))
            .then(|| Resources { cpu: resources().find_map(|r| r.cpu.clone()), memory: resources().find_map(|r| r.memory.clone()) })
    }
}

fn is_in(file: &str, folder: &str) -> bool {
    file.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
}
