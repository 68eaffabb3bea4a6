//! The roll-ups in `stele admin restore --replace` of a metrics table. Each is restored into the copy before the swap.

use super::attached_rollups;
use super::tables::{self, SelectionArgs, SourceArgs};
use super::watch::WaitArgs;
use anyhow::{Context, Result, ensure};
use clap::Args;
use common::schema::{Resolution, TableSpec};
use serde_json::{Value, json};

/// Options of `stele admin restore --replace` for metrics tables.
#[derive(Debug, Args)]
pub struct RollupArgs {
    /// Restore a roll-up of a metrics table from this table backup or snapshot [default: the same backup, time or snapshot name].
    #[arg(long = "rollup", value_name = "RESOLUTION=SOURCE", value_parser = parse_source, requires = "replace")]
    rollup_sources: Vec<(Resolution, Value)>,
    /// Keep the present roll-ups of a metrics table's expired hours, and restore only its samples.
    #[arg(long, requires = "replace", conflicts_with = "rollup_sources")]
    pub(super) keep_rollups: bool,
}

impl RollupArgs {
    /// Refuses a source for a roll-up that the described table does not have.
    pub(super) fn check(&self, table: &Value) -> Result<()> {
        for (at, (resolution, _)) in self.rollup_sources.iter().enumerate() {
            let spec = spec_of(table)?;
            ensure!(spec.rollups().contains_key(resolution), "table '{}' has no retention.{resolution}: omit that --rollup", spec.name);
            ensure!(self.rollup_sources[..at].iter().all(|(other, _)| other != resolution), "--rollup {resolution} is given twice");
        }
        Ok(())
    }

    /// Restores the roll-ups that `copy` needs to replace the described table. `samples` is the request that has restored the copy.
    pub(super) async fn restore(&self, samples: &Value, table: &Value, copy: &str, wait: &WaitArgs) -> Result<()> {
        if self.keep_rollups || table["spec"]["metrics"].is_null() {
            return Ok(());
        }
        let restored: Value = wait.url.client()?.get(&["tables", copy]).await?;
        if restored["raw_samples_from"].is_null() {
            return Ok(());
        }
        let wanted = spec_of(table)?.rollups();
        for resolution in spec_of(&restored)?.rollups().into_keys().filter(|resolution| wanted.contains_key(resolution)) {
            let advice = || format!("cannot restore the {resolution} roll-up (pass --rollup {resolution}=SOURCE, or --keep-rollups)");
            self.restore_one(samples, resolution, &resolution.table_name(copy), wait).await.with_context(advice)?;
            if !wait.json {
                println!("the {resolution} roll-up is restored too");
            }
        }
        Ok(())
    }

    async fn restore_one(&self, samples: &Value, resolution: Resolution, name: &str, wait: &WaitArgs) -> Result<()> {
        let is_given = self.rollup_sources.iter().any(|(of, _)| *of == resolution);
        if let Some(attached) = attached_rollups::request_for(samples, resolution).filter(|_| !is_given) {
            match tables::restore(attached, name, wait).await {
                Err(e) if attached_rollups::is_missing(&e) => {}
                restored => return restored,
            }
        }
        tables::restore(self.request(samples, resolution)?, name, wait).await
    }

    fn request(&self, samples: &Value, resolution: Resolution) -> Result<Value> {
        let given = self.rollup_sources.iter().find(|(of, _)| *of == resolution);
        let mut request = given.map_or(samples, |(_, request)| request).clone();
        if given.is_none() {
            let source = samples["table"].as_str().context("this table backup holds only the samples")?;
            request["table"] = json!(resolution.table_name(source));
        }
        if samples["allow_unprotected"] == true {
            request["allow_unprotected"] = json!(true);
        }
        request["replaces"] = samples["replaces"].clone();
        Ok(tables::with_drop_frozen(request, samples["drop_frozen"] == true))
    }
}

fn spec_of(table: &Value) -> Result<TableSpec> {
    serde_json::from_value(table["spec"].clone()).context("the table's spec has an unexpected format")
}

/// The resolution, and the request that restores it.
fn parse_source(text: &str) -> Result<(Resolution, Value), String> {
    const FORM: &str = "write RESOLUTION=SOURCE, such as hourly=s3://backups/hourly or hourly=fleet.samples_hourly@nightly";
    let (resolution, source) = text.split_once('=').ok_or(FORM)?;
    let request = tables::restore_request(&SourceArgs { source: source.to_owned(), at: None }, &SelectionArgs::default());
    Ok((resolution.parse()?, request.map_err(|_| FORM)?))
}
