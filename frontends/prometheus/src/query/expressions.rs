//! The routes that take a PromQL expression.

use super::context::{Context, compute, parse};
use super::response::{Result, document, success};
use axum::response::Response;
use promql::{Evaluation, Plan, parse_duration, parse_time};

pub async fn instant(context: Context) -> Result<Response> {
    let parameters = &context.parameters;
    let (time, lookback) = (parameters.optional("time", parse_time)?.unwrap_or(context.now), parameters.lookback()?);
    let plan = parse(parameters.text("query")?, move |query| Plan::instant(query, time, lookback)).await?;
    evaluate(plan, context).await
}

pub async fn range(context: Context) -> Result<Response> {
    let parameters = &context.parameters;
    let (start, end) = (parameters.required("start", parse_time)?, parameters.required("end", parse_time)?);
    let (step, lookback) = (parameters.required("step", parse_duration)?, parameters.lookback()?);
    let plan = parse(parameters.text("query")?, move |query| Plan::range(query, start, end, step, lookback)).await?;
    evaluate(plan, context).await
}

pub async fn format(context: Context) -> Result<Response> {
    let query = context.parameters.text("query")?.to_owned();
    // Formatting takes time that is quadratic in the nesting.
    Ok(success(compute(usize::MAX, move || promql::format_query(&query)).await?.into()))
}

async fn evaluate(plan: Plan, Context { parameters, mut source, budget, .. }: Context) -> Result<Response> {
    let limit = parameters.limit(usize::MAX)?;
    let mut evaluation = Box::new(Evaluation::new(plan, budget));
    loop {
        let selection;
        (selection, evaluation) = compute(evaluation.cost(), move || Ok((evaluation.advance()?, evaluation))).await?;
        let Some(selection) = selection else { break };
        let (mut pages, mut is_first) = (source.select(&selection)?, true);
        while let Some(page) = pages.next().await? {
            evaluation = compute(evaluation.push_cost(&page), move || evaluation.push(page).map(|()| evaluation)).await?;
            if !std::mem::take(&mut is_first) {
                // Pages that are always ready would otherwise keep the thread, and delay the timeout.
                tokio::task::yield_now().await;
            }
        }
    }
    source.warnings.into_iter().for_each(|warning| evaluation.warn(warning));
    compute(evaluation.cost(), move || evaluation.finish(limit)).await.map(document)
}
