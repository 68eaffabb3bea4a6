//! A whole tablet server in this process: real engine, real RPC, a master that says what the test says.

mod derived;
mod harness;
mod lifecycle;
mod maintenance;
mod raw;
mod telemetry;
