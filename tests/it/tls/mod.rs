//! TLS: a cluster with mutual TLS, the callers that its ports refuse, certificate rotation, and invalid settings.

mod callers;
mod generated_secret;
mod harness;
mod rotation;
mod settings;
