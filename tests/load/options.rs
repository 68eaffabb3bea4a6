//! Options from environment variables.

use crate::events::Api;

/// The value of a variable, or `usually` if it is not set.
pub fn number(name: &str, usually: u64) -> u64 {
    std::env::var(name).map_or(usually, |text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// The API that `STELE_LOAD_API` names.
pub fn api() -> Api {
    match std::env::var("STELE_LOAD_API").as_deref() {
        Err(_) | Ok("grpc") => Api::Bigtable,
        Ok("rest") => Api::Rest,
        Ok(other) => panic!("STELE_LOAD_API={other} is neither grpc nor rest"),
    }
}
