//! The conventions of one input: its decimal separator, date order and epoch units.
//!
//! Each is given by an option, or fixed by the first values that can be read in only one way. It never changes afterwards.

use crate::columns::Column;
use crate::formats::Kind;
use crate::messages::Warnings;
use crate::options::{DateOrder, DecimalMark, EpochUnit, OptionStyle, ReadOptions};
use chrono_tz::Tz;
use std::collections::HashMap;

/// A convention that a value depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    Decimal,
    DateOrder,
    /// The epoch unit of the column with this index.
    Epoch(usize),
}

/// Why a value is not converted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It is in no known form of its type.
    Mismatch,
    Invalid(String),
    /// Later values must be surveyed first. This occurs at most once for each question.
    Undecided(Question),
}

impl Fault {
    pub(crate) fn into_message(self) -> String {
        match self {
            Self::Invalid(why) => why,
            Self::Mismatch | Self::Undecided(_) => "a value does not have the type of its column".into(),
        }
    }
}

/// The state of one convention.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Choice<T> {
    pub(crate) value: Option<T>,
    pub(crate) is_given: bool,
    /// Whether later values were searched for evidence.
    pub(crate) is_surveyed: bool,
}

impl<T> Choice<T> {
    fn new(given: Option<T>) -> Self {
        Self { is_given: given.is_some(), value: given, is_surveyed: false }
    }
}

/// What the numbers of a timestamp or date column mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Epoch {
    Unit(EpochUnit),
    /// `YYYYMMDD` or `YYYYMMDDHHMMSS`.
    Digits,
}

/// How the values of one input are read.
#[derive(Debug)]
pub(crate) struct Conventions {
    pub(crate) style: OptionStyle,
    pub(crate) decimal: Choice<DecimalMark>,
    /// Whether `1.234` has a decimal point unless the input shows otherwise.
    pub(crate) prefers_point: bool,
    pub(crate) date_order: Choice<DateOrder>,
    pub(crate) epoch_unit: Option<EpochUnit>,
    epochs: HashMap<usize, Choice<Epoch>>,
    pub(crate) zone: Option<Tz>,
    pub(crate) nulls: Vec<String>,
    pub(crate) trims: bool,
    trims_unquoted: bool,
    pub(crate) rounds: bool,
    /// A reused buffer for a normalised number.
    pub(super) scratch: String,
}

impl Conventions {
    pub(crate) fn new(options: &ReadOptions, prefers_point: bool) -> Result<Self, String> {
        let zone =
            |name: &str| name.parse::<Tz>().map_err(|_| format!("the time zone '{name}' is unknown: write a name such as Europe/Berlin"));
        Ok(Self {
            style: options.style,
            decimal: Choice::new(options.decimal),
            prefers_point,
            date_order: Choice::new(options.date_order),
            epoch_unit: options.epoch_unit,
            epochs: HashMap::new(),
            zone: options.time_zone.as_deref().map(zone).transpose()?,
            nulls: options.nulls.clone(),
            trims: options.trim,
            trims_unquoted: options.trim || options.trim_unquoted,
            rounds: options.round,
            scratch: String::new(),
        })
    }

    /// Fixes the conventions that are still open.
    pub(crate) fn adopt(&mut self, decimal: Option<DecimalMark>, date_order: Option<DateOrder>) {
        self.decimal.value = self.decimal.value.or(decimal);
        self.date_order.value = self.date_order.value.or(date_order);
    }

    pub(super) fn epoch(&mut self, column: usize) -> &mut Choice<Epoch> {
        let given = self.epoch_unit.map(Epoch::Unit);
        self.epochs.entry(column).or_insert_with(|| Choice::new(given))
    }

    /// Whether a field is null whatever its type is.
    #[inline]
    pub(crate) fn is_null(&self, kind: Kind, text: &str) -> bool {
        let text = self.trimmed(kind, text);
        kind == Kind::Null || (kind == Kind::Bare && (text.is_empty() || self.is_marker(text)))
    }

    /// Whether a text is one of the given null markers.
    #[inline]
    pub(crate) fn is_marker(&self, text: &str) -> bool {
        self.nulls.iter().any(|marker| marker == text)
    }

    /// The content of a field in a text column.
    #[inline]
    pub(crate) fn trimmed<'a>(&self, kind: Kind, text: &'a str) -> &'a str {
        if (self.trims_unquoted && kind == Kind::Bare) || (self.trims && kind == Kind::Quoted) { text.trim() } else { text }
    }

    /// How to keep the values of a column as they are written.
    pub(crate) fn text_remedy(&self, column: &str) -> String {
        match self.style {
            OptionStyle::Flag => format!("to keep the text, create the table with --type {column}=string"),
            OptionStyle::Query | OptionStyle::Yaml => "to keep the text, declare the column as a string".to_owned(),
        }
    }

    /// The error of a number such as `1,234`.
    pub(crate) fn ambiguous_number(&self, text: &str) -> String {
        let (point, comma) = (self.style.spell("decimal", "point"), self.style.spell("decimal", "comma"));
        format!("'{text}' is ambiguous, because its separator may mark decimals or thousands: set {point} or {comma}")
    }

    /// The error of a date such as `01/02/2026`.
    pub(crate) fn ambiguous_date(&self, text: &str) -> String {
        let (dmy, mdy) = (self.style.spell("date_order", "dmy"), self.style.spell("date_order", "mdy"));
        format!("'{text}' is ambiguous, because the day or the month may come first: set {dmy} or {mdy}")
    }
}

/// The place of the value that is being converted.
pub(crate) struct Context<'a> {
    pub(crate) conventions: &'a mut Conventions,
    pub(crate) warnings: &'a mut Warnings,
    pub(crate) column: &'a Column,
    pub(crate) index: usize,
    pub(crate) position: u64,
}

impl Context<'_> {
    /// Warns once for each topic and column.
    pub(super) fn warn(&mut self, topic: &'static str, message: impl FnOnce(OptionStyle) -> String) {
        let (name, style) = (&self.column.name, self.conventions.style);
        self.warnings.once_per_column(topic, self.index, self.position, || format!("column '{name}': {}", message(style)));
    }

    /// Warns that a value loses digits.
    pub(super) fn warn_of_loss(&mut self, topic: &'static str, message: impl FnOnce() -> String) {
        let consequence = if self.column.is_key { "; rows whose keys differ only in the lost digits replace each other" } else { "" };
        self.warn(topic, |_| message() + consequence);
    }
}
