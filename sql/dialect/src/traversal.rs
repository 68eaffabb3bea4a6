//! Syntax tree traversal with dynamic dispatch. Use these traits and functions in place of the parser's, which have the same names.
//!
//! The parser's traversal is generic over the visitor, and covers several hundred node types. Each visitor and each closure would get its
//! own copy of it, which takes seconds to compile. Here, all share one, behind methods that are not generic.

use datafusion::sql::sqlparser::ast::{self, Expr, ObjectName, Query, Select, Statement, TableFactor, ValueWithSpan, Visitor, VisitorMut};
use std::ops::ControlFlow;

/// A node that can be read by a visitor.
pub trait Visit {
    /// As [`Self::visit`], for a visitor whose type is erased.
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()>;

    /// Visits the node and everything in it, until the visitor breaks.
    fn visit<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
        let mut typed = Relay::new(visitor);
        let _ = self.walk(&mut typed);
        typed.outcome
    }
}

/// A node that can be changed by a visitor.
pub trait VisitMut {
    /// As [`Self::visit`], for a visitor whose type is erased.
    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()>;

    /// Visits the node and everything in it, until the visitor breaks.
    fn visit<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
        let mut typed = Relay::new(visitor);
        let _ = self.walk_mut(&mut typed);
        typed.outcome
    }
}

/// Lists the types at which a traversal can start. A blanket implementation would be compiled again in each crate that uses it.
macro_rules! roots {
    ($($node:ty),* $(,)?) => {$(
        #[expect(clippy::disallowed_methods, reason = "this is the shared traversal")]
        impl Visit for $node {
            fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
                ast::Visit::visit(self, &mut Relay::new(visitor))
            }
        }

        #[expect(clippy::disallowed_methods, reason = "this is the shared traversal")]
        impl VisitMut for $node {
            fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
                ast::VisitMut::visit(self, &mut Relay::new(visitor))
            }
        }
    )*};
}

roots! {
    Statement, Vec<Statement>, Query, Box<Query>, ast::SetExpr, Box<ast::SetExpr>, Select, Box<Select>, ast::Values,
    ast::SelectItem, Vec<ast::SelectItem>, TableFactor, ast::GroupByExpr, ast::OrderBy, Vec<ast::OrderByExpr>,
    Option<ast::LimitClause>, Option<ast::Fetch>, ast::WindowSpec, Expr, Box<Expr>, Option<Expr>, Vec<Expr>, ast::Subscript,
    ast::FunctionArguments, ast::FunctionArg, ast::FunctionArgExpr, Vec<ast::FunctionArgumentClause>,
    Option<ast::Distinct>, Vec<ast::NamedWindowDefinition>,
}

/// Passes each call on to a visitor, and keeps the value with which that breaks.
struct Relay<'a, V: ?Sized, B> {
    visitor: &'a mut V,
    outcome: ControlFlow<B>,
}

impl<'a, V: ?Sized, B> Relay<'a, V, B> {
    fn new(visitor: &'a mut V) -> Self {
        Self { visitor, outcome: ControlFlow::Continue(()) }
    }
}

macro_rules! relay {
    ($($node:ty: $($hook:ident)*,)*) => {
        impl<V: Visitor + ?Sized> Visitor for Relay<'_, V, V::Break> {
            type Break = ();
            $($(fn $hook(&mut self, node: &$node) -> ControlFlow<()> {
                self.visitor.$hook(node).map_break(|value| self.outcome = ControlFlow::Break(value))
            })*)*
        }

        impl<V: VisitorMut + ?Sized> VisitorMut for Relay<'_, V, V::Break> {
            type Break = ();
            $($(fn $hook(&mut self, node: &mut $node) -> ControlFlow<()> {
                self.visitor.$hook(node).map_break(|value| self.outcome = ControlFlow::Break(value))
            })*)*
        }
    };
}

relay! {
    Statement: pre_visit_statement post_visit_statement,
    Query: pre_visit_query post_visit_query,
    Select: pre_visit_select post_visit_select,
    TableFactor: pre_visit_table_factor post_visit_table_factor,
    ObjectName: pre_visit_relation post_visit_relation,
    Expr: pre_visit_expr post_visit_expr,
    ValueWithSpan: pre_visit_value post_visit_value,
}

/// Defines a function that calls a closure from one hook of a visitor.
macro_rules! with_closure {
    ($(#[$doc:meta])* $name:ident($tree:ty), $visitor:ident::$hook:ident($node:ty)) => {
        $(#[$doc])*
        pub fn $name<B>(tree: $tree, mut visit: impl FnMut($node) -> ControlFlow<B>) -> ControlFlow<B> {
            struct Hook<'a, B>(&'a mut dyn FnMut($node) -> ControlFlow<B>);

            impl<B> $visitor for Hook<'_, B> {
                type Break = B;

                fn $hook(&mut self, node: $node) -> ControlFlow<B> {
                    self.0(node)
                }
            }

            tree.visit(&mut Hook(&mut visit))
        }
    };
}

with_closure! {
    /// Visits each expression before its operands.
    visit_expressions(&impl Visit), Visitor::pre_visit_expr(&Expr)
}
with_closure! {
    /// Visits each expression after its operands.
    visit_expressions_mut(&mut impl VisitMut), VisitorMut::post_visit_expr(&mut Expr)
}
with_closure! {
    /// Visits each item of `FROM`.
    visit_table_factors(&impl Visit), Visitor::pre_visit_table_factor(&TableFactor)
}
with_closure! {
    /// Visits the name of each table.
    visit_relations(&impl Visit), Visitor::pre_visit_relation(&ObjectName)
}
with_closure! {
    /// Visits the name of each table.
    visit_relations_mut(&mut impl VisitMut), VisitorMut::post_visit_relation(&mut ObjectName)
}
