//! Function resolution: the parameter types of the functions that take something other than text.

use super::literals::{Context, fits};
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{argument_list, arguments, call, contains, expand, literal, query_in, take};
use crate::resolve::value_type::{INTEGER, Type};
use common::Result;
use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArgumentClause, FunctionArguments, NullTreatment, Value};

#[derive(Clone, Copy, PartialEq)]
enum Parameter {
    /// Text, or a type that the function's own resolution handles.
    Other,
    Bool,
    Integer,
    Numeric,
    Double,
    Bytes,
    /// The common type of all such arguments.
    Common,
    /// A list, and a value of the type of its elements.
    List,
    Element,
}

/// The parameters of a function with this many arguments. The last one repeats.
fn signature(name: &str, count: usize) -> &'static [Parameter] {
    use Parameter::{Bool, Bytes, Common, Double, Element, Integer, List, Numeric, Other};
    match (name, count) {
        ("coalesce" | "greatest" | "least" | "nullif" | "ifnull" | "nvl" | "mod" | "div" | "gcd" | "lcm" | "strpos", _) => &[Common],
        ("if" | "iff", _) => &[Bool, Common],
        ("make_array", _) => &[Element],
        ("array_cat" | "array_has_all" | "array_has_any", _) => &[List],
        ("array_append" | "array_has" | "array_positions" | "array_remove" | "array_replace", _) => &[List, Element],
        ("array_position", _) => &[List, Element, Integer],
        ("array_prepend", _) => &[Element, List],
        ("bool_and" | "bool_or" | "every" | "count_if", _) => &[Bool],
        ("abs" | "cbrt" | "ceil" | "ceiling" | "degrees" | "exp" | "floor" | "ln" | "log10" | "pow" | "power" | "radians", _) => &[Double],
        ("acos" | "asin" | "atan" | "atan2" | "cos" | "cosd" | "cot" | "sign" | "sin" | "sind" | "sqrt" | "tan" | "tand", _) => &[Double],
        ("log" | "round" | "trunc" | "to_timestamp" | "percentile_cont" | "percentile_disc", 1) => &[Double],
        ("log", _) => &[Numeric],
        ("round" | "trunc", _) => &[Numeric, Integer],
        ("width_bucket", 4) => &[Common, Common, Common, Integer],
        ("chr" | "factorial" | "make_date" | "ntile", _) => &[Integer],
        ("make_time", _) => &[Integer, Integer, Double],
        ("make_timestamp" | "make_timestamptz", 6..) => &[Integer, Integer, Integer, Integer, Integer, Double, Other],
        ("array_length" | "array_lower" | "array_upper" | "left" | "nth_value" | "repeat" | "right" | "substr", _) => &[Other, Integer],
        ("lag" | "lead" | "lpad" | "rpad", _) => &[Other, Integer, Other],
        ("jsonb_set" | "jsonb_insert", _) => &[Other, Other, Other, Bool],
        ("split_part", _) => &[Other, Other, Integer],
        ("convert_from" | "encode" | "sha224" | "sha256" | "sha384" | "sha512", _) => &[Bytes, Other],
        ("get_bit" | "get_byte" | "set_bit" | "set_byte", _) => &[Bytes, Integer],
        _ => &[Other],
    }
}

impl Binder<'_> {
    /// Converts the bound arguments of a call.
    pub(in crate::resolve) fn convert_arguments(&mut self, name: &str, mut args: Vec<&mut Expr>) -> Result<()> {
        if ["concat", "concat_ws", "format"].contains(&name) {
            args.iter_mut().filter(|arg| self.is_record(arg)).for_each(|row| **row = call("text_out", vec![take(row)]));
        }
        if matches!(signature(name, args.len()), [Parameter::Common | Parameter::Element]) {
            self.check_rows(&args)?;
        }
        self.convert_list_arguments(name, &mut args)?;
        if !args.iter().any(|arg| self.is_unknown(arg)) {
            return Ok(());
        }
        if name == "generate_series" {
            let ty = Type::common(args.iter().map(|arg| self.type_of(arg)));
            return if ty.numeric_rank().is_some() { self.convert(&mut args, &ty, Context::Argument).map(drop) } else { Ok(()) };
        }
        let parameters = signature(name, args.len());
        let (mut common, mut lists, mut elements) = (Vec::new(), Vec::new(), Vec::new());
        for (at, arg) in args.into_iter().enumerate() {
            let ty = match parameters[at.min(parameters.len() - 1)] {
                Parameter::Bool => Type::Bool,
                // Some functions take their result's type from a count, if that is a plain number.
                Parameter::Integer => match literal(arg).and_then(|value| value.clone().into_string()?.trim().parse::<i32>().ok()) {
                    Some(count) => {
                        *arg = Expr::value(Value::Number(count.to_string(), false));
                        continue;
                    }
                    None => INTEGER,
                },
                Parameter::Numeric => Type::Decimal(38, 0),
                Parameter::Double => Type::Double,
                Parameter::Bytes => Type::Bytes,
                Parameter::Other => continue,
                Parameter::Common => {
                    common.push(arg);
                    continue;
                }
                polymorphic => {
                    if polymorphic == Parameter::List { &mut lists } else { &mut elements }.push(arg);
                    continue;
                }
            };
            self.convert(&mut [arg], &ty, Context::Argument)?;
        }
        let context = match name {
            "if" | "iff" => Context::Branch,
            "div" | "mod" | "width_bucket" => Context::Argument,
            _ => Context::Alternative,
        };
        self.unify(common, context)?;
        self.convert_polymorphic(lists, elements)
    }

    /// Converts lists and elements that must have one element type.
    pub(super) fn convert_polymorphic(&mut self, mut lists: Vec<&mut Expr>, mut elements: Vec<&mut Expr>) -> Result<()> {
        if lists.iter().chain(&elements).any(|value| self.is_unknown(value)) {
            let in_lists = lists.iter().map(|list| self.type_of(list).element());
            let ty = Type::common(in_lists.chain(elements.iter().map(|element| self.type_of(element)))).or_text();
            self.convert(&mut elements, &ty, Context::Argument)?;
            // A list of `numeric` has a scale of its own, and the list functions need one element type.
            if matches!(ty, Type::Decimal(..) | Type::IntegerSum) && lists.iter().all(|list| self.is_unknown(list)) && !lists.is_empty() {
                for element in &mut elements {
                    **element = expand("cast($1 as numeric(38, 18))", &[element])?;
                }
            }
            self.convert(&mut lists, &ty.list(), Context::Argument)?;
        }
        Ok(())
    }

    /// `nullif` would compare JSON with a literal by its text. `=` compares the documents.
    pub(in crate::resolve) fn json_nullif(&mut self, call: &mut Function) -> Result<Option<Expr>> {
        match arguments(call).as_slice() {
            [value, other] if self.is_json_literal(other) && self.type_of(value) == Type::Json => {
                expand("case when $1 = $2 then null else $1 end", &[value, other]).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The value and the default of `lag` and `lead` have a common type, and the default may be any expression.
    ///
    /// The planner takes only a constant, which it casts to the value's type. Any other default becomes a branch of `CASE`.
    pub(in crate::resolve) fn convert_shift_default(&mut self, name: &str, expr: &mut Expr) -> Result<()> {
        let (Expr::Function(shift), "lag" | "lead") = (&mut *expr, name) else { return Ok(()) };
        let Ok([value, offset, default]) = <[_; 3]>::try_from(arguments(shift)) else { return Ok(()) };
        let ty = self.type_of(value);
        self.convert(&mut [&mut *default], &ty, Context::Cast)?;
        let default_type = self.type_of(default).or_text();
        let is_constant =
            !contains(&*default, |part| matches!(part, Expr::CompoundIdentifier(_) | Expr::Function(_)) || query_in(part).is_some());
        let is_cut = match (&ty, &default_type) {
            (Type::Decimal(_, scale), Type::Decimal(_, needed)) => scale < needed,
            _ => ty.is_coarser_than(&default_type),
        };
        let overflows = matches!((&ty, literal(default)), (Type::Decimal(precision, scale), Some(Value::Number(digits, _)))
            if !fits(digits, *precision, *scale));
        if is_constant && !is_cut && !overflows && !matches!(ty, Type::Null | Type::Unknown | Type::Undetermined) {
            return Ok(());
        }
        let default = match literal(offset) {
            Some(Value::Number(..)) => take(default),
            _ => expand("case when $1 is not null then $2 end", &[offset, default])?,
        };
        argument_list(shift).map(Vec::pop);
        let ignore = NullTreatment::IgnoreNulls;
        let ignores_nulls = shift.null_treatment == Some(ignore)
            || matches!(&shift.args, FunctionArguments::List(list) if list.clauses.contains(&FunctionArgumentClause::IgnoreOrRespectNulls(ignore)));
        let mut has_row = shift.clone();
        if let Some(value) = arguments(&mut has_row).into_iter().next().filter(|_| !ignores_nulls) {
            *value = Expr::value(Value::Boolean(true));
        }
        *expr = expand("case when $1 is not null then $2 else $3 end", &[&Expr::Function(has_row), expr, &default])?;
        Ok(())
    }
}
