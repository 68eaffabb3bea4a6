//! Lists of series, label names and label values. Each is a union over all `match[]` selectors and all resolutions.

use super::context::{Context, compute, parse};
use super::response::{Result, document};
use super::source::Part;
use axum::response::Response;
use common::ErrorKind;
use futures::TryStreamExt;
use promql::{Document, Labels, Selection};
use std::collections::BTreeSet;

/// The cost of writing one item, for [`compute`].
const ITEM_COST: usize = 32;

pub async fn series(mut context: Context) -> Result<Response> {
    context.parameters.text("match[]")?;
    let (limit, mut found) = (context.parameters.limit(usize::MAX)?, BTreeSet::new());
    for text in selectors(&context) {
        for (reader, selector) in parts(&mut context, text).await? {
            let mut pages = reader.series(&selector);
            while found.len() <= limit {
                let Some(page) = pages.try_next().await? else { break };
                let page: Vec<_> = page.into_iter().map(|series| Labels { name: series.name, json: series.labels }).collect();
                context.budget.charge(page.iter().map(Labels::bytes).sum())?;
                found = insert_all(found, page).await?;
            }
        }
    }
    let response = Document::new(context.budget, limit, context.source.warnings);
    compute(found.len() * ITEM_COST, move || response.with_series(found)).await.map(document)
}

/// The values of the label in the path, or else the label names.
pub async fn labels(mut context: Context) -> Result<Response> {
    let (limit, mut found) = (context.parameters.limit(usize::MAX)?, BTreeSet::new());
    let label = unescape(&context.label).unwrap_or_else(|| context.label.clone());
    for text in selectors(&context) {
        for (reader, selector) in parts(&mut context, text).await? {
            let mut more =
                if label.is_empty() { reader.label_names(&selector).await? } else { reader.label_values(&label, &selector).await? };
            context.budget.charge(more.iter().map(|text| size_of::<String>() + text.len()).sum())?;
            found.append(&mut more);
        }
    }
    let response = Document::new(context.budget, limit, context.source.warnings);
    compute(found.len() * ITEM_COST, move || response.with_strings(found)).await.map(document)
}

async fn insert_all(mut found: BTreeSet<Labels>, page: Vec<Labels>) -> Result<BTreeSet<Labels>> {
    let cost = page.len() * ITEM_COST * (found.len() + page.len()).max(1).ilog2() as usize;
    let insert = move || {
        found.extend(page);
        Ok(found)
    };
    compute(cost, insert).await
}

/// `None` selects all series.
fn selectors(context: &Context) -> Vec<Option<String>> {
    let given: Vec<_> = context.parameters.all("match[]").map(|text| Some(text.to_owned())).collect();
    if given.is_empty() { vec![None] } else { given }
}

pub async fn selection(context: &Context, selector: Option<&str>) -> Result<Selection> {
    let matchers = if let Some(text) = selector { parse(text, promql::parse_selector).await? } else { Vec::new() };
    Ok(Selection { matchers, times: context.parameters.times()? })
}

async fn parts(context: &mut Context, selector: Option<String>) -> Result<Vec<Part>> {
    let selection = selection(context, selector.as_deref()).await?;
    let rollups = match context.source.rollups(&selection) {
        // A listing covers all time by default, and should work for a caller who may read only the samples.
        Err(error) if error.kind == ErrorKind::PermissionDenied => {
            context.source.warnings.insert(format!("the result lacks expired hours: {error}"));
            Vec::new()
        }
        rollups => rollups?,
    };
    Ok(context.source.raw(&selection).into_iter().chain(rollups).collect())
}

/// Decodes the form in which clients put any label name in a path: `U__service_2e_name` is `service.name`.
fn unescape(name: &str) -> Option<String> {
    let (mut rest, mut decoded) = (name.strip_prefix("U__")?, String::new());
    while let Some((plain, escape)) = rest.split_once('_') {
        let code;
        (code, rest) = escape.split_once('_')?;
        decoded.push_str(plain);
        decoded.push(if code.is_empty() { '_' } else { char::from_u32(u32::from_str_radix(code, 16).ok()?)? });
    }
    Some(decoded + rest).filter(|decoded| !decoded.is_empty())
}
