//! The routes that take a PromQL expression.

use super::context::{Context, compute, parse};
use super::response::{Result, document, success};
use super::source::Pages;
use crate::metrics::PROMQL_SPLITS;
use axum::response::Response;
use promql::{Evaluation, Plan, parse_duration, parse_time};

/// From this many value visits on, a page takes longer than its handover to another thread.
const PIPELINED_COST: usize = 10_000;

pub async fn instant(context: Context) -> Result<Response> {
    let parameters = &context.parameters;
    let (time, lookback) = (parameters.optional("time", parse_time)?.unwrap_or(context.now), context.parameters.lookback()?);
    let plan = parse(parameters.text("query")?, move |query| Plan::instant(query, time, lookback)).await?;
    evaluate(plan, context).await
}

pub async fn range(context: Context) -> Result<Response> {
    let parameters = &context.parameters;
    let (start, end) = (parameters.required("start", parse_time)?, parameters.required("end", parse_time)?);
    let (step, lookback) = (parameters.required("step", parse_duration)?, context.parameters.lookback()?);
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
        evaluation = supply(source.select(&selection)?, evaluation).await?;
    }
    PROMQL_SPLITS.inc_by(evaluation.splits() as u64);
    compute(evaluation.cost(), move || evaluation.finish(limit, source.warnings)).await.map(document)
}

/// Pushes the pages of a selection. Large ones are evaluated on another thread, while this one reads the next.
async fn supply(mut pages: Pages, mut evaluation: Box<Evaluation>) -> Result<Box<Evaluation>> {
    let (mut next, mut is_first) = (pages.next().await?, true);
    while let Some(page) = next {
        let cost = evaluation.push_cost(&page);
        let cost = if cost >= PIPELINED_COST && !is_first { usize::MAX } else { cost };
        let pushed = compute(cost, move || Ok((evaluation.push(page)?, evaluation)));
        let (pushed, read) = futures::future::join(pushed, pages.next()).await;
        let needs_more;
        (needs_more, evaluation) = pushed?;
        next = if needs_more { read? } else { None };
        if !std::mem::take(&mut is_first) {
            // Pages that are always ready would otherwise keep the thread, and delay the timeout.
            tokio::task::yield_now().await;
        }
    }
    Ok(evaluation)
}
