//! MySQL's types and values, as Stele's types and cells. The snapshot and the binlog both decode to [`Scalar`].

use crate::charset::Charset;
use chrono::NaiveDate;
use common::value::{Value, ValueType};
use connector_api::{Datum, Row};
use std::borrow::Cow;
use std::net::{Ipv4Addr, Ipv6Addr};

pub(crate) const MICROS_PER_SECOND: i64 = 1_000_000;
const MICROS_PER_DAY: i64 = 86_400 * MICROS_PER_SECOND;

/// The meaning of a column's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Signed,
    /// A wide number has 64 bits, and so does not fit int64.
    Unsigned {
        is_wide: bool,
    },
    Bits {
        is_wide: bool,
    },
    Float,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Date,
    Timestamp,
    Time,
    Text,
    /// ENUM and SET.
    Labels,
    Bytes,
    /// MySQL's binary JSON.
    Json,
    /// MariaDB's JSON.
    JsonText,
    Uuid,
    Inet4,
    Inet6,
    Unknown,
}

impl Kind {
    pub fn of(data_type: &str, full_type: &str, precision: u8, scale: u8) -> Self {
        match data_type {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" if !full_type.contains("unsigned") => Self::Signed,
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => Self::Unsigned { is_wide: data_type == "bigint" },
            "year" if full_type != "year(2)" => Self::Unsigned { is_wide: false },
            "bit" => Self::Bits { is_wide: precision == 64 },
            "float" | "double" => Self::Float,
            "decimal" => Self::Decimal { precision, scale },
            "date" => Self::Date,
            "datetime" | "timestamp" => Self::Timestamp,
            "time" => Self::Time,
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => Self::Text,
            "enum" | "set" => Self::Labels,
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector" => Self::Bytes,
            "geometry" | "point" | "linestring" | "polygon" | "geometrycollection" | "geomcollection" => Self::Bytes,
            "multipoint" | "multilinestring" | "multipolygon" => Self::Bytes,
            "json" => Self::Json,
            "uuid" => Self::Uuid,
            "inet4" => Self::Inet4,
            "inet6" => Self::Inet6,
            _ => Self::Unknown,
        }
    }

    pub fn value_type(self) -> ValueType {
        match self {
            Self::Unsigned { is_wide: true } | Self::Bits { is_wide: true } => ValueType::Decimal { precision: 20, scale: 0 },
            Self::Signed | Self::Unsigned { .. } | Self::Bits { .. } => ValueType::Int64,
            Self::Float => ValueType::Float64,
            Self::Decimal { precision, scale } => ValueType::decimal(precision, scale).unwrap_or(ValueType::String),
            Self::Date => ValueType::Date,
            Self::Timestamp => ValueType::Timestamp,
            Self::Time => ValueType::Interval,
            Self::Text | Self::Labels | Self::Inet4 | Self::Inet6 => ValueType::String,
            Self::Bytes | Self::Unknown => ValueType::Bytes,
            Self::Json | Self::JsonText => ValueType::Json,
            Self::Uuid => ValueType::Uuid,
        }
    }
}

/// A date and time that need not exist in the calendar, such as `0000-00-00`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DateTime {
    pub year: u16,
    pub month: u8,
    pub day: u8,
    /// Microseconds since midnight.
    pub time: i64,
}

impl DateTime {
    fn days(self) -> Option<i64> {
        let date = NaiveDate::from_ymd_opt(self.year.into(), self.month.into(), self.day.into())?;
        Some(date.signed_duration_since(NaiveDate::default()).num_days())
    }

    pub fn date_text(self) -> String {
        format!("{:04}-{:02}-{:02}", self.year, self.month, self.day)
    }

    pub fn text(self) -> String {
        format!("{} {}", self.date_text(), time_text(self.time))
    }
}

pub(crate) fn time_micros(hours: i64, minutes: i64, seconds: i64, micros: i64) -> i64 {
    ((hours * 60 + minutes) * 60 + seconds) * MICROS_PER_SECOND + micros
}

pub(crate) fn time_text(micros: i64) -> String {
    let (sign, seconds, fraction) = (if micros < 0 { "-" } else { "" }, micros.abs() / MICROS_PER_SECOND, micros.abs() % MICROS_PER_SECOND);
    format!("{sign}{:02}:{:02}:{:02}.{fraction:06}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

pub(crate) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// Keeps one digit before the point.
pub(crate) fn trim_leading_zeros(digits: &str) -> &str {
    &digits[digits.as_bytes().windows(2).take_while(|pair| pair[0] == b'0' && pair[1] != b'.').count()..]
}

/// An address as MariaDB prints it. Unlike RFC 5952, it also shortens a single zero group, and has the form `::1.2.3.4`.
fn inet6_text(address: Ipv6Addr) -> String {
    let groups = address.segments();
    let zeros_from = |at: usize| groups[at..].iter().take_while(|group| **group == 0).count();
    let join = |groups: &[u16]| groups.iter().map(|group| format!("{group:x}")).collect::<Vec<_>>().join(":");
    // Of equally long runs, this takes the first.
    let start = (0..groups.len()).rev().max_by_key(|at| zeros_from(*at)).unwrap_or(0);
    match (zeros_from(start), address.to_ipv4()) {
        (0, _) => join(&groups),
        (5, Some(mapped)) => format!("::ffff:{mapped}"),
        (6, Some(compatible)) => format!("::{compatible}"),
        (zeros, _) => format!("{}::{}", join(&groups[..start]), join(&groups[start + zeros..])),
    }
}

pub(crate) enum Scalar<'a> {
    Null,
    Integer(i128),
    Float(f32),
    Double(f64),
    /// Binary data, text in the column's character set, or the digits of a decimal.
    Bytes(Cow<'a, [u8]>),
    /// The members of a SET, in the column's character set.
    Members(Vec<&'a [u8]>),
    DateTime(DateTime),
    /// A duration, or a time since 1970.
    Micros(i64),
}

/// Converts the values of one column.
pub(crate) struct Converter {
    name: String,
    pub kind: Kind,
    ty: ValueType,
    charset: Charset,
}

impl Converter {
    pub fn new(name: &str, kind: Kind, charset: Charset) -> Self {
        Self { name: name.to_owned(), kind, ty: kind.value_type(), charset }
    }

    /// Appends a value. For an invalid one it appends null, and sets the reason of the dead letter.
    pub fn push(&self, row: &mut Row, value: Scalar<'_>, problem: &mut Option<String>) {
        if self.try_push(row, value).is_none() {
            row.push(Datum::Null);
            *problem = Some(format!("the value of '{}' is not valid in the column's type or character set", self.name));
        }
    }

    fn try_push(&self, row: &mut Row, value: Scalar<'_>) -> Option<()> {
        match (value, self.ty) {
            (Scalar::Null, _) => row.push(Datum::Null),
            (Scalar::Integer(number), ValueType::Int64) => row.push_i64(number.try_into().ok()?),
            (Scalar::Integer(units), ValueType::Decimal { .. }) => row.push(Datum::Cell(&Value::decimal_cell(units))),
            // The shortest digits identify the float, and 0.1 stays 0.1.
            (Scalar::Float(number), _) => self.try_push(row, Scalar::Double(number.to_string().parse().ok()?))?,
            (Scalar::Double(number), ValueType::Float64) => row.push(Datum::Cell(&number.to_be_bytes())),
            (Scalar::Micros(micros), ValueType::Timestamp) => row.push_i64(micros),
            (Scalar::Micros(micros), ValueType::Interval) => row.push_value(&Value::Interval { months: 0, days: 0, micros }),
            (Scalar::DateTime(at), ValueType::Date) => match at.days() {
                Some(days) => row.push_i64(days),
                None => row.push(Datum::Text(&at.date_text())),
            },
            (Scalar::DateTime(at), ValueType::Timestamp) => match at.days() {
                Some(days) => row.push_i64(days * MICROS_PER_DAY + at.time),
                None => row.push(Datum::Text(at.text().trim_end_matches(".000000"))),
            },
            (Scalar::Members(members), ValueType::String) => {
                let members = members.into_iter().map(|member| self.charset.decode(member)).collect::<Option<Vec<_>>>()?;
                row.push(Datum::Cell(members.join(",").as_bytes()));
            }
            (Scalar::Bytes(bytes), _) => self.push_bytes(row, &bytes)?,
            _ => return None,
        }
        Some(())
    }

    fn push_bytes(&self, row: &mut Row, bytes: &[u8]) -> Option<()> {
        let text: Cow<'_, str> = match self.kind {
            Kind::Bytes | Kind::Uuid => {
                row.push(Datum::Cell(bytes));
                return Some(());
            }
            Kind::Bits { .. } => return self.try_push(row, Scalar::Integer(big_endian(bytes).into())),
            Kind::Decimal { .. } if self.ty == ValueType::String => trim_leading_zeros(str::from_utf8(bytes).ok()?).into(),
            // Both paths print every digit of the scale.
            Kind::Decimal { .. } => return self.try_push(row, Scalar::Integer(str::from_utf8(bytes).ok()?.replace('.', "").parse().ok()?)),
            // MySQL prints binary values inside JSON as Base64, with line breaks that it does not escape.
            Kind::Json if bytes.contains(&b'\n') => str::from_utf8(bytes).ok()?.replace('\n', "\\n").into(),
            Kind::Text => match self.charset.decode(bytes) {
                Some(text) => text,
                None => {
                    // The runtime rejects the value, as it is not UTF-8. The column's rules then decide about the row.
                    row.push(Datum::Cell(if str::from_utf8(bytes).is_err() { bytes } else { &[u8::MAX] }));
                    return Some(());
                }
            },
            Kind::Labels | Kind::Json | Kind::JsonText => self.charset.decode(bytes)?,
            Kind::Inet4 => Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).to_string().into(),
            Kind::Inet6 => inet6_text(<[u8; 16]>::try_from(bytes).ok()?.into()).into(),
            _ => return None,
        };
        row.push(Datum::Cell(text.as_bytes()));
        Some(())
    }
}
