//! Operands of the list functions that the planner does not convert: a null list, and a number beside decimals.

use crate::resolve::binder::Binder;
use crate::resolve::nodes::{expand, literal, unnested};
use crate::resolve::value_type::Type;
use common::Result;
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Value};

impl Binder<'_> {
    pub(super) fn convert_list_arguments(&self, name: &str, args: &mut [&mut Expr]) -> Result<()> {
        match (name, args) {
            ("array_cat", [left, right]) => self.type_null(left, right).and_then(|()| self.type_null(right, left)),
            ("array_append" | "array_has" | "array_positions" | "array_remove" | "array_replace", [list, elements @ ..]) => {
                self.widen_elements(list, elements)
            }
            ("array_position", [list, element, ..]) | ("array_prepend", [element, list]) => {
                self.widen_elements(list, std::slice::from_mut(element))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn convert_list_concatenation(&mut self, left: &mut Expr, right: &mut Expr) -> Result<()> {
        // Typing the left side at each link of a long chain would take quadratic time.
        let is_chain = matches!(unnested(left), Expr::BinaryOp { op: BinaryOperator::StringConcat, .. });
        if is_chain || self.is_unknown(left) || self.is_unknown(right) {
            return Ok(());
        }
        if matches!(self.type_of(left), Type::List(_)) {
            self.widen_elements(left, &mut [right])
        } else {
            self.widen_elements(right, &mut [left])
        }
    }

    /// Gives an untyped null the type of a list.
    fn type_null(&self, value: &mut Expr, list: &Expr) -> Result<()> {
        if is_null(value)
            && let Type::List(element) = self.type_of(list)
            && let Some(name) =
                if let Type::Decimal(precision, scale) = *element { Some(format!("numeric({precision}, {scale})")) } else { element.sql() }
        {
            *value = expand(&format!("cast(null as {name}[])"), &[])?;
        }
        Ok(())
    }

    /// Casts `elements` to the decimal type that holds them and those of `list`. The planner converts only the list.
    pub(super) fn widen_elements(&self, list: &Expr, elements: &mut [&mut Expr]) -> Result<()> {
        let Type::List(in_list) = self.type_of(list) else { return Ok(()) };
        let types: Vec<Type> = elements.iter().map(|element| self.type_of(element)).collect();
        let Some((precision, scale)) = common_decimal(&types.iter().chain([&*in_list]).collect::<Vec<_>>()) else { return Ok(()) };
        for (element, ty) in elements.iter_mut().zip(&types) {
            if ![Type::Null, Type::Decimal(precision, scale)].contains(ty) {
                **element = expand(&format!("cast($1 as numeric({precision}, {scale}))"), &[&**element])?;
            }
        }
        Ok(())
    }
}

fn is_null(value: &Expr) -> bool {
    literal(value) == Some(&Value::Null)
}

/// The precision and the scale for decimals and integers, if there is a decimal among them.
fn common_decimal(types: &[&Type]) -> Option<(u8, i8)> {
    let (mut whole, mut fraction) = (0_u8, None::<i8>);
    for ty in types {
        let digits = match ty {
            Type::Null => 0,
            Type::Integer(DataType::Int16) => 5,
            Type::Integer(DataType::Int32) => 10,
            Type::Integer(_) => 20,
            Type::Decimal(precision, scale) => {
                fraction = fraction.max(Some(*scale));
                precision.saturating_sub(u8::try_from(*scale).ok()?)
            }
            _ => return None,
        };
        whole = whole.max(digits);
    }
    let scale = fraction?;
    Some(((whole + scale.unsigned_abs()).min(DECIMAL128_MAX_PRECISION), scale))
}

#[cfg(test)]
mod tests {
    use crate::testing::check;

    #[tokio::test]
    async fn nulls_and_numbers_take_the_type_of_a_list() {
        check(&[
            ("select array[1, 2] || null, null || array[3], array_cat(array[4], null)", "[1, 2]|[3]|[4]"),
            ("select array[1] || null::bigint", "[1, NULL]"),
            ("select array_append(array[1.5], 2), array_append(array[1], 2.5), array[2.5] || 3", "[1.5, 2.0]|[1.0, 2.5]|[2.5, 3.0]"),
            ("select array_position(array[1.5, 2.25], 1.5), 1.5 = any (array[1.5, 2.25])", "1|true"),
        ])
        .await;
    }
}
