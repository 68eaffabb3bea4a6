//! Limits and origin checks of HTTP requests.

mod bodies;
mod errors;
mod origin;
mod raw;
