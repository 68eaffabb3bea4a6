//! The values of DML and of `EXECUTE`. Constants are read here, so most writes need no query worker.

use super::cursor::Cursor;
use common::Result;
use query::client::{PgType, Scalar};
use sql_dialect::lexer::Kind;
use std::sync::Arc;

/// A value in a statement.
#[derive(Clone, Debug)]
pub struct Operand {
    pub(crate) term: Term,
    /// The type of a literal, or the target of a cast.
    pub(crate) ty: Option<PgType>,
}

/// An operand without its type.
#[derive(Clone, Debug)]
pub(crate) enum Term {
    Null,
    /// The keyword `DEFAULT`.
    Default,
    /// A literal in the text format.
    Literal(Arc<str>),
    /// A parameter, counted from 0.
    Parameter(usize),
    /// The SQL text of any other expression.
    Expression(Arc<str>),
}

impl Operand {
    pub(crate) const NULL: Self = Self { term: Term::Null, ty: None };

    /// Reads an item of a list.
    pub fn parse(cursor: &mut Cursor<'_>) -> Result<Self> {
        Self::parse_until(cursor, &[","])
    }

    pub(crate) fn expression(&self) -> Option<&str> {
        if let Term::Expression(text) = &self.term { Some(text) } else { None }
    }

    pub(crate) fn is_default(&self) -> bool {
        matches!(self.term, Term::Default)
    }

    pub(crate) fn parse_until(cursor: &mut Cursor<'_>, stops: &[&str]) -> Result<Self> {
        let mut after = *cursor;
        match constant(&mut after).filter(|_| after.is_at_end() || after.next.text == ")" || after.sees(stops)) {
            Some(operand) => {
                *cursor = after;
                Ok(operand)
            }
            None => Ok(Self { term: Term::Expression(cursor.text_until(stops)?.into()), ty: None }),
        }
    }
}

fn constant(cursor: &mut Cursor<'_>) -> Option<Operand> {
    let literal = |text: &str, ty: PgType| Some(Operand { term: Term::Literal(text.into()), ty: Some(ty) });
    if let Some(flag) = cursor.eat_any(&["true", "false"]) {
        return literal(flag, Scalar::Bool.into());
    }
    let kind = cursor.next.kind;
    let term = match kind {
        Kind::String => Term::Literal(cursor.string().ok()?.into()),
        Kind::Parameter => Term::Parameter(cursor.advance().parameter()?),
        Kind::Word if cursor.eat("null") => Term::Null,
        Kind::Word if cursor.eat("default") => Term::Default,
        Kind::Word => return cursor.type_name().and_then(|ty| literal(&cursor.string().ok()?, ty)),
        Kind::Number | Kind::Symbol => {
            let number = cursor.option_value().ok()?;
            return literal(&number, if number.parse::<i64>().is_ok() { Scalar::Int8 } else { Scalar::Numeric }.into());
        }
        _ => return None,
    };
    Some(Operand { term, ty: if cursor.eat("::") { Some(cursor.type_name()?) } else { None } })
}
