//! Diagnoses: short explanations of failed requests, with the cause and the setting to change.
//!
//! A diagnosis is made where the cause is known. It travels inside the error of `object_store`, and replaces that error's text.

use std::error::Error;
use std::fmt;

/// The most characters that a diagnosis quotes from a server or a library.
const MAX_QUOTE_CHARS: usize = 300;

/// The cause of a failed request, and its remedy. It never contains a secret.
#[derive(Debug)]
pub(super) struct Diagnosis {
    pub(super) message: String,
    /// Whether the request was rejected or never sent. If false, it failed in transit and may have taken effect.
    pub(super) rejected: bool,
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl Error for Diagnosis {}

/// The error and its sources, outermost first.
pub(super) fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| cause.source())
}

/// The diagnosis inside an error, if there is one.
pub(super) fn find(error: &object_store::Error) -> Option<&Diagnosis> {
    causes(error).find_map(|cause| cause.downcast_ref::<Diagnosis>())
}

/// The diagnosis inside an error, or else the error's own text.
pub(super) fn describe(error: &object_store::Error) -> String {
    find(error).map_or_else(|| error.to_string(), |diagnosis| diagnosis.message.clone())
}

/// The innermost source of an error, such as "Connection refused".
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    quote(&causes(error).last().unwrap_or(error).to_string())
}

/// Foreign text as one line of limited length.
pub(super) fn quote(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(MAX_QUOTE_CHARS).collect()
}
