//! TODO-DOC

pub mod dev_environment;
pub mod partial_apply;
pub mod plan;
pub mod selected_subgraph;
