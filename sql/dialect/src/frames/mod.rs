//! Window frames: `EXCLUDE`, computed offsets, and `RANGE` over every ordered type.
//!
//! DataFusion keeps the frames that it evaluates exactly. Any other frame travels through planning as a marker among the
//! partition keys, where a constant changes nothing. The call's own frame then covers at least the same rows, so analyses stay sound.
//!
//! - `frame` describes a frame, and `marker` holds one in a plan.
//! - `syntax` marks the frames that the planner cannot read, and `rules` those that it would evaluate wrongly.
//! - `function` evaluates a marked call: `bounds` and `ranges` find its rows, and `segment_tree` aggregates them.
//! - `sliding` lets every aggregate run over DataFusion's sliding frames.
//! - `ties` plans `FETCH … WITH TIES` as a window.

mod bounds;
mod frame;
mod function;
mod marker;
mod ranges;
mod rules;
mod segment_tree;
mod sliding;
mod syntax;
#[cfg(test)]
mod tests;
mod ties;

use crate::grammar::WITH_TIES;
use crate::parts::Parts;
pub(crate) use function::functions;
pub use marker::has_computed_offset;
pub(crate) use marker::is_marked;
pub(crate) use sliding::recomputed;
use std::sync::Arc;
pub(crate) use syntax::rewrite;

/// Call it after the other modules: frames are chosen by the sort keys as written, and lowered with the final ones.
pub(crate) fn install(parts: &mut Parts) {
    parts.scalar_functions.extend([marker::FRAME, WITH_TIES].map(marker::function));
    parts.expr_planners.insert(0, Arc::new(marker::CheckOffsets));
    parts.analyzer_rules.insert(0, Arc::new(rules::MarkFrames));
    parts.analyzer_rules.insert(0, Arc::new(ties::RankTies));
    parts.lowering_rules.push(Arc::new(rules::LowerFrames));
    parts.lowering_rules.push(Arc::new(sliding::RecomputeFrames));
}
