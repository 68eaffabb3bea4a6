//! Column profiles: the sampled values of one field go in, and counts of their forms come out.

use crate::formats::{Kind, json};
use crate::messages::shown;
use crate::options::{DateOrder, DecimalMark, EpochUnit};
use crate::values::Conventions;
use crate::values::dates::{self, Day, Moment};
use crate::values::syntax::{self, Exact, Reading};
use common::value::ValueType;
use std::collections::HashMap;

/// After this many values of plain text, a column is text and its further values are not classified.
const ENOUGH_TEXT: u64 = 100;
/// The significant digits that identify any float. A number with more was not written from one.
const FLOAT_DIGITS: u32 = 17;
/// With at most so many digits on each side of its point, a number is no epoch time, and fits a float.
const MAX_FAMILIAR_DIGITS: i64 = 8;
/// The fractions of a column whose spelling is remembered.
const MAX_SPELLINGS: usize = 1_000;

/// Values that depend on a convention with two alternatives.
#[derive(Clone, Debug, Default)]
pub(super) struct Votes {
    /// Values that need the first (decimal point, day first) and the second alternative.
    pub(super) first: u64,
    pub(super) second: u64,
    /// A value that differs between them.
    pub(super) ambiguous: Option<String>,
}

/// The numbers of a column.
#[derive(Clone, Debug, Default)]
pub(super) struct Numbers {
    pub(super) count: u64,
    pub(super) marks: Votes,
    /// Those of the form `1.234`, and whether one has the form `1,234`.
    pub(super) likely_points: u64,
    pub(super) has_ambiguous_comma: bool,
    /// Whether an unambiguous one is written with a fraction or an exponent, and whether one is not an integer.
    pub(super) has_float_form: bool,
    pub(super) has_fraction: bool,
    pub(super) has_leading_zero: bool,
    /// The first one of the form `12E3`, and whether another has a point, a comma or a signed exponent.
    pub(super) exponent_code: Option<String>,
    pub(super) has_float_mark: bool,
    /// Those of the form `(1)` or `1-`.
    pub(super) accounting: u64,
    /// Two spellings of one fraction, such as `1.1` and `1.10`.
    pub(super) respelled: Option<(String, String)>,
    spellings: HashMap<Exact, String>,
    pub(super) has_plus: bool,
    pub(super) has_minus: bool,
    pub(super) exceeds_int64: bool,
    /// Whether a float would alter one.
    pub(super) exceeds_float: bool,
    pub(super) whole_digits: i64,
    pub(super) scale: i64,
    /// Those that are a time in this century in `epoch_unit`.
    pub(super) epochs: u64,
    epoch_unit: Option<EpochUnit>,
}

/// The sampled values of one field.
#[derive(Clone, Debug, Default)]
pub(super) struct Profile {
    /// The name in the input. It is empty for an unnamed field.
    pub(super) name: String,
    /// Its index in a header, or `None` for a JSON member.
    pub(super) position: Option<usize>,
    /// The type that the format declares.
    pub(super) declared: Option<ValueType>,
    /// The records that have the field, and those in which it is not null.
    pub(super) present: u64,
    pub(super) values: u64,
    /// Blank values and null words.
    pub(super) missing: u64,
    pub(super) numbers: Numbers,
    /// `false` and `true`, and whether one is written as that word.
    pub(super) booleans: [u64; 2],
    pub(super) has_boolean_word: bool,
    /// Whether one is written as `t` or `f`.
    pub(super) has_boolean_letter: bool,
    pub(super) times: u64,
    pub(super) has_time_of_day: bool,
    pub(super) orders: Votes,
    /// JSON arrays and objects, as values and as text.
    pub(super) containers: u64,
    pub(super) documents: u64,
    /// JSON numbers and booleans, and JSON strings.
    pub(super) natives: u64,
    pub(super) strings: u64,
    /// Values in no known form, and the first one with its position.
    pub(super) texts: u64,
    pub(super) first_text: Option<(u64, String)>,
}

/// What the profiles of a sample share.
pub(super) struct Sampler<'a> {
    pub(super) conventions: &'a Conventions,
    pub(super) scratch: String,
}

impl Profile {
    /// The values that are neither null nor a null word.
    pub(super) fn filled(&self) -> u64 {
        self.values - self.missing
    }

    pub(super) fn add(&mut self, kind: Kind, text: &str, position: u64, sampler: &mut Sampler<'_>) {
        self.present += 1;
        if sampler.conventions.is_null(kind, text) {
            return;
        }
        self.values += 1;
        match (kind, text.as_bytes().first().copied()) {
            _ if self.declared.is_some() => {}
            (Kind::Json, Some(b'{' | b'[')) => self.containers += 1,
            _ if self.texts >= ENOUGH_TEXT => self.texts += 1,
            (Kind::Json, Some(b'"')) => {
                self.strings += 1;
                self.add_text(json::unquote(text).trim(), position, sampler);
            }
            (Kind::Json, Some(b'-' | b'0'..=b'9')) => {
                self.natives += 1;
                self.numbers.count += 1;
                self.numbers.measure(text);
            }
            _ => {
                self.natives += u64::from(kind == Kind::Json);
                self.add_text(text.trim(), position, sampler);
            }
        }
    }

    fn add_text(&mut self, text: &str, position: u64, sampler: &mut Sampler<'_>) {
        if text.is_empty() || sampler.conventions.is_marker(text) || syntax::is_null_word(text) {
            self.missing += 1;
        } else if !(self.add_number(text, sampler) || self.add_boolean(text) || self.add_time(text, sampler)) {
            if text.starts_with(['{', '[']) && json::is_valid(text) {
                self.documents += 1;
            } else {
                self.texts += 1;
                self.first_text.get_or_insert_with(|| (position, shown(text)));
            }
        }
    }

    fn add_number(&mut self, text: &str, sampler: &mut Sampler<'_>) -> bool {
        let numbers = &mut self.numbers;
        if numbers.add_familiar(text) {
            return true;
        }
        if syntax::non_finite(text).is_some() {
            numbers.count += 1;
            (numbers.has_float_form, numbers.has_fraction) = (true, true);
            return true;
        }
        let Some(reading) = syntax::reading(text, &mut sampler.scratch) else { return false };
        let mark = if let Reading::Only(mark) = reading { mark } else { DecimalMark::Point };
        if (reading != Reading::Neutral && syntax::normalize(text, mark, &mut sampler.scratch).is_none())
            || !sampler.scratch.parse::<f64>().is_ok_and(f64::is_finite)
        {
            return false;
        }
        numbers.count += 1;
        match reading {
            Reading::Only(DecimalMark::Point) => numbers.marks.first += 1,
            Reading::Only(DecimalMark::Comma) => numbers.marks.second += 1,
            Reading::Either => {
                numbers.marks.ambiguous.get_or_insert_with(|| shown(text));
                numbers.likely_points += u64::from(text.contains('.'));
                numbers.has_ambiguous_comma |= text.contains(',');
            }
            Reading::Neutral => {}
        }
        numbers.has_leading_zero |= syntax::has_leading_zero(text.split(['.', ',']).next().unwrap_or(text));
        numbers.accounting += u64::from(syntax::has_accounting_sign(text));
        numbers.has_float_mark |= reading != Reading::Neutral || ["e-", "e+", "E-", "E+"].iter().any(|sign| text.contains(sign));
        if syntax::is_exponent_code(text) {
            numbers.exponent_code.get_or_insert_with(|| shown(text));
        }
        numbers.compare_spelling(text);
        numbers.has_plus |= text.starts_with('+') && !text.contains(['.', ',']);
        if reading != Reading::Either {
            numbers.has_float_form |= text.ends_with('.');
            numbers.measure(&sampler.scratch);
        }
        true
    }

    fn add_boolean(&mut self, text: &str) -> bool {
        let is_one_of = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
        let Some(value) = syntax::boolean(text).filter(|_| !is_one_of(&["y", "n", "on", "off"])) else { return false };
        let is_word = is_one_of(&["true", "false"]);
        self.booleans[usize::from(value)] += 1;
        self.has_boolean_word |= is_word;
        self.has_boolean_letter |= matches!(text, "t" | "f");
        true
    }

    fn add_time(&mut self, text: &str, sampler: &Sampler<'_>) -> bool {
        let Some(moment) = Moment::parse(text) else { return false };
        let given = sampler.conventions.date_order.value;
        match (moment.day, moment.day.evidence()) {
            (Day::Short(_), _) if given.and_then(|order| moment.day.under(order)).is_none() => return false,
            (_, Some(DateOrder::Dmy)) => self.orders.first += 1,
            (_, Some(_)) => self.orders.second += 1,
            (Day::Numeric(..), None) => _ = self.orders.ambiguous.get_or_insert_with(|| shown(text)),
            _ => {}
        }
        self.times += 1;
        self.has_time_of_day |= moment.time.is_some();
        true
    }
}

impl Numbers {
    /// Counts an unsigned, unambiguous number that is no longer than earlier ones. Most are, and they change nothing else.
    fn add_familiar(&mut self, text: &str) -> bool {
        let (whole, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
        let fits = |digits: &str, most: i64| (1..=most.min(MAX_FAMILIAR_DIGITS)).contains(&(digits.len() as i64));
        if whole != "0" && (whole.starts_with('0') || !fits(whole, self.whole_digits)) {
            return false;
        }
        if !rest.is_empty() {
            // Three digits could follow a thousands separator.
            let is_fraction =
                rest.strip_prefix('.').is_some_and(|digits| digits.len() != 3 && fits(digits, self.scale) && syntax::is_digits(digits));
            if !is_fraction || !self.has_fraction || !self.has_float_form || !self.has_float_mark {
                return false;
            }
            self.marks.first += 1;
            self.compare_spelling(text);
        }
        self.count += 1;
        true
    }

    /// Notes if an earlier fraction has the value of `text` and other digits.
    fn compare_spelling(&mut self, text: &str) {
        if self.respelled.is_some() || !text.contains('.') || !syntax::is_json_number(text) {
            return;
        }
        let exact = Exact::new(text);
        match self.spellings.get(&exact) {
            Some(earlier) if earlier != text => self.respelled = Some((shown(earlier), shown(text))),
            None if exact.exponent < 0 && self.spellings.len() < MAX_SPELLINGS => _ = self.spellings.insert(exact, text.to_owned()),
            _ => {}
        }
    }

    /// Records the size and the form of a JSON number.
    fn measure(&mut self, number: &str) {
        let (exact, is_float_form) = (Exact::new(number), number.contains(['.', 'e', 'E']));
        self.has_float_form |= is_float_form;
        self.has_fraction |= exact.exponent < 0 || (is_float_form && syntax::is_rounded_integer(number));
        self.has_minus |= number.starts_with('-');
        self.exceeds_int64 |= !is_float_form && number.parse::<i64>().is_err();
        self.exceeds_float |= syntax::exceeds_float(number) || exact.digits > FLOAT_DIGITS;
        self.whole_digits = self.whole_digits.max(exact.whole_digits());
        self.scale = self.scale.max(if exact.is_cut { i64::from(u8::MAX) } else { -exact.exponent });
        // In each unit, the times from 2001 to 2096 have the larger number of digits and start with 1, 2 or 3.
        if number.starts_with(['1', '2', '3'])
            && exact.whole_digits() % 3 == 1
            && let Some(unit) = dates::epoch_unit(number)
        {
            self.epochs += u64::from(*self.epoch_unit.get_or_insert(unit) == unit);
        }
    }
}
