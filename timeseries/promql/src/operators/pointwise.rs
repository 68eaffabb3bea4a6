//! Functions of one value and up to two scalars: mathematics, clamping and calendar fields.

use crate::vector::ABSENT;
use chrono::{DateTime, Datelike, Timelike, Utc};
use std::f64::consts::PI;

pub(crate) type Pointwise = fn(f64, [f64; 2]) -> f64;

pub(crate) fn named(name: &str) -> Option<Pointwise> {
    Some(match name {
        "abs" => |x, _| x.abs(),
        "ceil" => |x, _| x.ceil(),
        "floor" => |x, _| x.floor(),
        "round" => |x, [unit, _]| (x * unit.recip() + 0.5).floor() / unit.recip(),
        "sgn" => |x, _| if x == 0.0 { x } else { x.signum() },
        "sqrt" => |x, _| x.sqrt(),
        "exp" => |x, _| x.exp(),
        "ln" => |x, _| x.ln(),
        "log2" => |x, _| x.log2(),
        "log10" => |x, _| x.log10(),
        "sin" => |x, _| x.sin(),
        "cos" => |x, _| x.cos(),
        "tan" => |x, _| x.tan(),
        "asin" => |x, _| x.asin(),
        "acos" => |x, _| x.acos(),
        "atan" => |x, _| x.atan(),
        "sinh" => |x, _| x.sinh(),
        "cosh" => |x, _| x.cosh(),
        "tanh" => |x, _| x.tanh(),
        "asinh" => |x, _| x.asinh(),
        "acosh" => |x, _| x.acosh(),
        "atanh" => |x, _| x.atanh(),
        "deg" => |x, _| x * 180.0 / PI,
        "rad" => |x, _| x * PI / 180.0,
        "clamp" => |x, [low, high]| if high < low { ABSENT } else { at_least(at_most(x, high), low) },
        "clamp_min" | "max_of" => |x, [low, _]| at_least(x, low),
        "clamp_max" | "min_of" => |x, [high, _]| at_most(x, high),
        "minute" => |x, _| calendar(x, |time| time.minute().into()),
        "hour" => |x, _| calendar(x, |time| time.hour().into()),
        "day_of_week" => |x, _| calendar(x, |time| time.weekday().num_days_from_sunday().into()),
        "day_of_month" => |x, _| calendar(x, |time| time.day().into()),
        "day_of_year" => |x, _| calendar(x, |time| time.ordinal().into()),
        "days_in_month" => |x, _| calendar(x, |time| time.num_days_in_month().into()),
        "month" => |x, _| calendar(x, |time| time.month().into()),
        "year" => |x, _| calendar(x, |time| time.year().into()),
        _ => return None,
    })
}

/// The maximum as Go defines it: +Inf wins over NaN, and NaN over any other value.
fn at_least(value: f64, bound: f64) -> f64 {
    match value.max(bound) {
        f64::INFINITY => f64::INFINITY,
        _ if value.is_nan() || bound.is_nan() => f64::NAN,
        _ => std::cmp::max_by(value, bound, f64::total_cmp),
    }
}

fn at_most(value: f64, bound: f64) -> f64 {
    -at_least(-value, -bound)
}

fn calendar(seconds: f64, field: fn(DateTime<Utc>) -> f64) -> f64 {
    DateTime::from_timestamp(seconds as i64, 0).filter(|_| !seconds.is_nan()).map_or(f64::NAN, field)
}
