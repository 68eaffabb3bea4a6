//! The type rules of functions, aggregations and binary operators.

use super::tree::Type::{Range, Scalar, Text, Vector};
use super::tree::{BinaryExpr, Expr, Type};
use Last::{Optional, Repeated, Required};

/// How often the last parameter occurs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Last {
    Required,
    Optional,
    Repeated,
}

/// The names that share a signature, their parameters, and their result.
type Family = (&'static str, &'static [Type], Last, Type);

const AGGREGATIONS: &[Family] = &[
    ("sum avg min max count group stddev stdvar", &[Vector], Required, Vector),
    ("topk bottomk quantile limitk limit_ratio", &[Scalar, Vector], Required, Vector),
    ("count_values", &[Text, Vector], Required, Vector),
];

const FUNCTIONS: &[Family] = &[
    (
        "rate irate increase delta idelta deriv changes resets sum_over_time avg_over_time min_over_time max_over_time count_over_time \
         first_over_time last_over_time present_over_time absent_over_time stddev_over_time stdvar_over_time mad_over_time \
         ts_of_first_over_time ts_of_last_over_time ts_of_min_over_time ts_of_max_over_time",
        &[Range],
        Required,
        Vector,
    ),
    (
        "abs ceil floor sgn sqrt exp ln log2 log10 sin cos tan asin acos atan sinh cosh tanh asinh acosh atanh deg rad absent sort \
         sort_desc timestamp start_timestamp histogram_count histogram_sum histogram_avg histogram_stddev histogram_stdvar",
        &[Vector],
        Required,
        Vector,
    ),
    ("minute hour day_of_week day_of_month day_of_year days_in_month month year", &[Vector], Optional, Vector),
    ("quantile_over_time", &[Scalar, Range], Required, Vector),
    ("predict_linear", &[Range, Scalar], Required, Vector),
    ("holt_winters double_exponential_smoothing", &[Range, Scalar, Scalar], Required, Vector),
    ("round", &[Vector, Scalar], Optional, Vector),
    ("clamp", &[Vector, Scalar, Scalar], Required, Vector),
    ("clamp_min clamp_max", &[Vector, Scalar], Required, Vector),
    ("histogram_quantile", &[Scalar, Vector], Required, Vector),
    ("histogram_quantiles", &[Vector, Text, Scalar, Scalar], Repeated, Vector),
    ("histogram_fraction", &[Scalar, Scalar, Vector], Required, Vector),
    ("label_replace", &[Vector, Text, Text, Text, Text], Required, Vector),
    ("label_join", &[Vector, Text, Text, Text], Repeated, Vector),
    ("sort_by_label sort_by_label_desc", &[Vector, Text], Repeated, Vector),
    ("info", &[Vector, Vector], Optional, Vector),
    ("vector", &[Scalar], Required, Vector),
    ("scalar", &[Vector], Required, Scalar),
    ("time pi", &[], Required, Scalar),
];

/// These are keywords, so their case does not matter.
const KEYWORD_FUNCTIONS: &[Family] =
    &[("start end step range", &[], Required, Scalar), ("min_of max_of", &[Scalar, Scalar], Required, Scalar)];

pub(super) struct Signature {
    pub name: &'static str,
    parameters: &'static [Type],
    last: Last,
    pub result: Type,
}

impl Signature {
    pub fn of_aggregation(word: &str) -> Option<Self> {
        Self::find(AGGREGATIONS, &word.to_ascii_lowercase())
    }

    pub fn of_function(word: &str) -> Option<Self> {
        Self::find(FUNCTIONS, word).or_else(|| Self::find(KEYWORD_FUNCTIONS, &word.to_ascii_lowercase()))
    }

    fn find(families: &[Family], word: &str) -> Option<Self> {
        families.iter().find_map(|&(names, parameters, last, result)| {
            names.split(' ').find(|name| *name == word).map(|name| Self { name, parameters, last, result })
        })
    }

    /// The reason why the arguments do not fit, if any.
    pub fn problem(&self, arguments: &[Expr]) -> Option<String> {
        let (name, count, given) = (self.name, self.parameters.len(), arguments.len());
        let least = count - usize::from(self.last != Required);
        if given < least || (given > count && self.last != Repeated) {
            let expected = match self.last {
                Required => count.to_string(),
                Optional => format!("{least} or {count}"),
                Repeated => format!("at least {least}"),
            };
            return Some(format!("{name} takes {expected} argument(s), not {given}"));
        }
        arguments.iter().enumerate().find_map(|(index, argument)| {
            let (expected, found) = (self.parameters[index.min(count - 1)], argument.value_type());
            (expected != found).then(|| format!("expected type {expected} for argument {} of {name}, got {found}", index + 1))
        })
    }
}

/// The reason why the operands or the modifiers do not fit the operator, if any.
pub(super) fn binary_problem(BinaryExpr { operator, left, right, modifiers, result }: &BinaryExpr) -> Option<String> {
    let types = [left.value_type(), right.value_type()];
    let is_matched_on = |name: &String| modifiers.on.is_inclusive && modifiers.on.names.contains(name);
    let rules = [
        (types.contains(&Range) || types.contains(&Text), "takes only scalars and instant vectors"),
        (modifiers.returns_bool && !operator.is_comparison(), "is not a comparison, so it takes no bool"),
        (*result == Scalar && operator.is_comparison() && !modifiers.returns_bool, "needs the modifier bool between scalars"),
        (*result == Scalar && operator.is_trim(), "needs native histograms on its left"),
        (operator.is_set() && types.contains(&Scalar), "takes no scalar: wrap it in vector()"),
        (operator.is_set() && modifiers.copied.is_some(), "takes no group_left or group_right"),
        (types.contains(&Scalar) && !modifiers.on.names.is_empty(), "can match labels only between two vectors"),
        (modifiers.copied.iter().flatten().any(is_matched_on), "has a label both in on() and in group_left() or group_right()"),
    ];
    rules.iter().find(|(is_broken, _)| *is_broken).map(|(_, problem)| format!("the operator {} {problem}", operator.text()))
}
