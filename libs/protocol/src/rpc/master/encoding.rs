//! [`Json::of`] and [`Json::parse`] for the largest messages. Without a type parameter, their code is compiled once for all crates.

use super::{Assignments, Command, Reply};
use crate::rpc::Json;
use common::Result;

#[expect(missing_docs, reason = "the module says it")]
impl Json {
    #[inline(never)]
    pub fn of_command(command: &Command) -> Result<Self> {
        Self::of(command)
    }

    #[inline(never)]
    pub fn to_reply(&self) -> Result<Reply> {
        self.parse()
    }

    #[inline(never)]
    pub fn to_assignments(&self) -> Result<Assignments> {
        self.parse()
    }
}
