//! The storage formats of columns in row images.

use super::json::Json;
use super::wire::{self, Bitmap, Reader};
use crate::values::{DateTime, Kind, MICROS_PER_SECOND, Scalar, big_endian};
use mysql_async::consts::ColumnType::{self, *};

const MARIADB_COMPRESSED_BLOB: u8 = 140;
const MARIADB_COMPRESSED_VARCHAR: u8 = 141;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Integer,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Year,
    Date,
    Time,
    DateTime,
    Timestamp,
    Enum,
    Set,
    Bytes,
    /// CHAR or BINARY of this many bytes. The log omits the padding.
    Padded(usize),
    Compressed,
    Json,
}

#[derive(Clone, Copy, Debug)]
enum Size {
    Fixed(usize),
    /// A length of this many bytes precedes the value.
    Prefixed(usize),
}

impl Size {
    fn up_to(bytes: usize) -> Self {
        Self::Prefixed(if bytes < 256 { 1 } else { 2 })
    }
}

pub(super) struct Field {
    pub encoding: Encoding,
    size: Size,
    /// The labels of an ENUM or a SET.
    pub labels: Vec<Vec<u8>>,
}

impl Field {
    /// Consumes the column's part of a table map's metadata. `None` for an unknown type.
    pub fn parse(column_type: u8, metadata: &mut Reader<'_>) -> Option<Self> {
        let (encoding, size) = match column_type {
            MARIADB_COMPRESSED_BLOB => (Encoding::Compressed, Size::Prefixed(metadata.size(1)?)),
            MARIADB_COMPRESSED_VARCHAR => (Encoding::Compressed, Size::up_to(metadata.size(2)?)),
            common => format(ColumnType::try_from(common).ok()?, metadata)?,
        };
        Some(Self { encoding, size, labels: Vec::new() })
    }

    /// Splits one value off a row image.
    pub fn take<'a>(&self, image: &mut Reader<'a>) -> Option<&'a [u8]> {
        match self.size {
            Size::Fixed(bytes) => image.take(bytes),
            Size::Prefixed(width) => image.prefixed(width),
        }
    }

    /// Decodes the result of [`Self::take`].
    pub fn decode<'a>(&'a self, bytes: &'a [u8], kind: Kind) -> Option<Scalar<'a>> {
        let number = || wire::little_endian(bytes);
        Some(match self.encoding {
            Encoding::Integer if kind == Kind::Signed => Scalar::Integer(wire::signed(bytes).into()),
            Encoding::Year if number() > 0 => Scalar::Integer((1900 + number()).into()),
            Encoding::Integer | Encoding::Year => Scalar::Integer(number().into()),
            Encoding::Float => Scalar::Float(f32::from_le_bytes(bytes.try_into().ok()?)),
            Encoding::Double => Scalar::Double(f64::from_le_bytes(bytes.try_into().ok()?)),
            Encoding::Decimal { precision, scale } => Scalar::Bytes(wire::decimal(bytes, precision, scale)?.into_bytes().into()),
            Encoding::Date => Scalar::DateTime(date(number())),
            Encoding::Time => Scalar::Micros(wire::unpack_time(packed_temporal(bytes, 3))),
            Encoding::DateTime => Scalar::DateTime(wire::unpack_datetime(packed_temporal(bytes, 5))),
            Encoding::Timestamp if number() == 0 => Scalar::DateTime(DateTime::default()),
            Encoding::Timestamp => {
                let (seconds, micros) = split_fraction(big_endian(bytes), bytes.len() - 4);
                Scalar::Micros(seconds * MICROS_PER_SECOND + micros)
            }
            // Outside strict mode, an invalid label is stored as 0.
            Encoding::Enum if number() == 0 => Scalar::Members(Vec::new()),
            Encoding::Enum => Scalar::Bytes(self.labels.get(number() as usize - 1)?.into()),
            Encoding::Set => {
                let members = self.labels.iter().enumerate().filter(|(at, _)| Bitmap(bytes).has(*at)).map(|(_, label)| label.as_slice());
                Scalar::Members(members.skip_while(|label| label.is_empty()).collect())
            }
            Encoding::Padded(length) if kind != Kind::Text => {
                Scalar::Bytes(bytes.iter().copied().chain(std::iter::repeat(0)).take(length).collect())
            }
            Encoding::Bytes | Encoding::Padded(_) => Scalar::Bytes(bytes.into()),
            Encoding::Compressed => Scalar::Bytes(match bytes {
                [] => bytes.into(),
                [0, plain @ ..] => plain.into(),
                _ => wire::inflate(bytes)?.into(),
            }),
            Encoding::Json => Scalar::Bytes(Json::parse(bytes)?.to_string().into_bytes().into()),
        })
    }
}

fn format(column_type: ColumnType, metadata: &mut Reader<'_>) -> Option<(Encoding, Size)> {
    let mut with_fraction = |whole: usize| Some(Size::Fixed(whole + metadata.size(1).filter(|digits| *digits <= 6)?.div_ceil(2)));
    Some(match column_type {
        MYSQL_TYPE_TINY => (Encoding::Integer, Size::Fixed(1)),
        MYSQL_TYPE_SHORT => (Encoding::Integer, Size::Fixed(2)),
        MYSQL_TYPE_INT24 => (Encoding::Integer, Size::Fixed(3)),
        MYSQL_TYPE_LONG => (Encoding::Integer, Size::Fixed(4)),
        MYSQL_TYPE_LONGLONG => (Encoding::Integer, Size::Fixed(8)),
        MYSQL_TYPE_YEAR => (Encoding::Year, Size::Fixed(1)),
        MYSQL_TYPE_DATE | MYSQL_TYPE_NEWDATE => (Encoding::Date, Size::Fixed(3)),
        MYSQL_TYPE_TIME2 => (Encoding::Time, with_fraction(3)?),
        MYSQL_TYPE_TIMESTAMP2 => (Encoding::Timestamp, with_fraction(4)?),
        MYSQL_TYPE_DATETIME2 => (Encoding::DateTime, with_fraction(5)?),
        MYSQL_TYPE_FLOAT => (Encoding::Float, Size::Fixed(metadata.size(1)?)),
        MYSQL_TYPE_DOUBLE => (Encoding::Double, Size::Fixed(metadata.size(1)?)),
        MYSQL_TYPE_NEWDECIMAL => {
            let (precision, scale) = (metadata.byte()?, metadata.byte()?);
            (Encoding::Decimal { precision, scale }, Size::Fixed(wire::decimal_size(precision, scale)))
        }
        MYSQL_TYPE_BIT => (Encoding::Bytes, Size::Fixed(metadata.size(1)?.div_ceil(8) + metadata.size(1)?)),
        MYSQL_TYPE_VARCHAR => (Encoding::Bytes, Size::up_to(metadata.size(2)?)),
        MYSQL_TYPE_BLOB | MYSQL_TYPE_GEOMETRY | MYSQL_TYPE_VECTOR => (Encoding::Bytes, Size::Prefixed(metadata.size(1)?)),
        MYSQL_TYPE_JSON => (Encoding::Json, Size::Prefixed(metadata.size(1)?)),
        MYSQL_TYPE_STRING => string_format(metadata.byte()?, metadata.size(1)?),
        _ => return None,
    })
}

fn string_format(real_type: u8, length: usize) -> (Encoding, Size) {
    match ColumnType::try_from(real_type) {
        Ok(MYSQL_TYPE_ENUM) => (Encoding::Enum, Size::Fixed(length)),
        Ok(MYSQL_TYPE_SET) => (Encoding::Set, Size::Fixed(length)),
        _ => {
            // Two inverted bits of the type extend the length.
            let length = length | (usize::from(!real_type & 0x30) << 4);
            (Encoding::Padded(length), Size::up_to(length))
        }
    }
}

fn date(bits: u64) -> DateTime {
    DateTime { year: (bits >> 9) as u16, month: ((bits >> 5) & 15) as u8, day: (bits & 31) as u8, time: 0 }
}

/// Returns the whole part and the microseconds. The fraction has two decimal digits for each of its bytes.
fn split_fraction(bits: u64, fraction_bytes: usize) -> (i64, i64) {
    let unit = 1 << (8 * fraction_bytes);
    ((bits / unit).cast_signed(), (bits % unit).cast_signed() * 100_i64.pow(3 - fraction_bytes as u32))
}

/// Reads a big-endian time or datetime, which is offset by half of its range.
fn packed_temporal(bytes: &[u8], whole_bytes: usize) -> i64 {
    let number = big_endian(bytes).wrapping_sub(1 << (8 * bytes.len() - 1)).cast_signed();
    let (whole, micros) = split_fraction(number.unsigned_abs(), bytes.len() - whole_bytes);
    number.signum().wrapping_mul((whole << 24) | micros)
}
