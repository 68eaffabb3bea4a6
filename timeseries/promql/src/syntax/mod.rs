//! The syntax of PromQL: query text goes in, and a type-checked tree comes out.
//!
//! - `scanner` reads words, numbers and strings, and `parser` combines them by precedence climbing.
//! - `tree` defines the nodes, `signature` the types of functions, and `printer` turns a tree back into text.

mod parser;
mod printer;
mod scanner;
mod signature;
mod tree;

pub(crate) use parser::parse;
pub use parser::parse_selector;
pub use printer::format_query;
pub(crate) use tree::{At, BinaryExpr, Call, Expr, LabelList, Operator, Selector, Shift, Subquery};
