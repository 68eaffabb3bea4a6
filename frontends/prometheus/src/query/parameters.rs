//! The parameters of a request, from its form body and its URL. The body takes precedence, and an empty value counts as missing.

use super::response::{QueryError, Result};
use crate::request::small_body;
use axum::extract::Request;
use promql::{parse_duration, parse_time};
use series_model::InclusiveTimeRange;
use std::fmt::Display;
use url::form_urlencoded;

const MAX_FORM_BYTES: usize = 512 << 10;
const MAX_PARAMETERS: usize = 1000;

pub struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub async fn read(request: Request) -> Result<Self> {
        let (parts, body) = request.into_parts();
        let body = small_body(body, MAX_FORM_BYTES).await.map_err(QueryError::Request)?;
        let forms = [&body, parts.uri.query().unwrap_or_default().as_bytes()];
        let pairs: Vec<_> = forms.into_iter().flat_map(|form| form_urlencoded::parse(form).into_owned()).take(MAX_PARAMETERS + 1).collect();
        if pairs.len() > MAX_PARAMETERS {
            return Err(common::Error::invalid(format!("the request has more than {MAX_PARAMETERS} parameters: split it")).into());
        }
        Ok(Self(pairs))
    }

    pub fn pairs(&self) -> &[(String, String)] {
        &self.0
    }

    pub fn bytes(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.len()).sum()
    }

    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |pair| pair.0 == name && !pair.1.is_empty()).map(|pair| pair.1.as_str())
    }

    pub fn optional<T, E: Display>(&self, name: &'static str, parse: fn(&str) -> std::result::Result<T, E>) -> Result<Option<T>> {
        self.all(name).next().map(parse).transpose().map_err(|error| invalid(name, error))
    }

    pub fn text(&self, name: &'static str) -> Result<&str> {
        self.all(name).next().ok_or_else(|| invalid(name, "it is required, in the URL or in a URL-encoded form"))
    }

    pub fn required(&self, name: &'static str, parse: fn(&str) -> promql::Result<i64>) -> Result<i64> {
        parse(self.text(name)?).map_err(|error| invalid(name, error))
    }

    /// 0 means no limit.
    pub fn limit(&self, default: usize) -> Result<usize> {
        Ok(self.optional("limit", str::parse::<usize>)?.map_or(default, |limit| if limit == 0 { usize::MAX } else { limit }))
    }

    pub fn lookback(&self) -> Result<i64> {
        Ok(self.optional("lookback_delta", parse_duration)?.filter(|lookback| *lookback > 0).unwrap_or(promql::DEFAULT_LOOKBACK))
    }

    /// The optional `start` and `end`.
    pub fn times(&self) -> Result<InclusiveTimeRange> {
        let (start, end) = (self.optional("start", parse_time)?, self.optional("end", parse_time)?);
        Ok(InclusiveTimeRange { min: start.unwrap_or(i64::MIN), max: end.unwrap_or(i64::MAX) })
    }
}

pub fn invalid(name: &str, reason: impl Display) -> QueryError {
    promql::Error::Invalid(format!("invalid parameter {name:?}: {reason}")).into()
}
