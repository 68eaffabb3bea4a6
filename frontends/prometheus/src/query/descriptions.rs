//! `/api/v1/metadata`: the descriptions of the metrics whose raw samples the caller may read.

use super::context::Context;
use super::listings::selection;
use super::response::{Result, success};
use crate::metadata;
use axum::response::Response;
use serde_json::{Value, json};
use series_model::{Matcher, NAME_LABEL};
use std::collections::BTreeSet;

/// The name of a series is that of its family, with one of these.
const SUFFIXES: [&str; 9] = ["", "_total", "_bucket", "_sum", "_count", "_gsum", "_gcount", "_info", "_created"];

pub async fn list(context: Context) -> Result<Response> {
    // A negative limit is none, and so is 0 for the limit of each metric.
    let limit = |name| Result::Ok(context.parameters.optional(name, str::parse::<i64>)?.and_then(|limit| usize::try_from(limit).ok()));
    let (max_metrics, max_variants) = (limit("limit")?, limit("limit_per_metric")?.filter(|limit| *limit > 0));
    let wanted = context.parameters.all("metric").next();
    let mut selection = selection(&context, None).await?;
    selection.matchers.extend(wanted.map(|family| Matcher::one_of(NAME_LABEL, &SUFFIXES.map(|suffix| format!("{family}{suffix}")))));
    let Some((reader, selector)) = context.source.raw(&selection) else { return Ok(success(json!({}))) };
    let (names, catalog) = (reader.label_values(NAME_LABEL, &selector).await?, reader.cluster().catalog());
    let families: BTreeSet<&str> = names.iter().flat_map(|name| SUFFIXES.iter().filter_map(|suffix| name.strip_suffix(suffix))).collect();
    let described = families.into_iter().filter(|family| wanted.is_none_or(|wanted| wanted == *family)).filter_map(|family| {
        let mut variants = metadata::find(&catalog, reader.table().id, family);
        variants.truncate(max_variants.unwrap_or(usize::MAX));
        (!variants.is_empty()).then(|| (family, json!(variants)))
    });
    Ok(success(Value::from_iter(described.take(max_metrics.unwrap_or(usize::MAX)))))
}
