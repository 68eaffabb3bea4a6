//! Limits and origin checks of HTTP requests.
