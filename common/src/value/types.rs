//! Column types. Nested types are interned for the life of the process, which keeps [`ValueType`] `Copy`.

use crate::{Error, Result};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::fmt;
use std::sync::LazyLock;

/// Digits of a decimal: the most that always fit 128 bits.
pub const MAX_DECIMAL_PRECISION: u8 = 38;
/// Levels of lists and structs in one type. Values are decoded recursively.
pub const MAX_TYPE_DEPTH: usize = 16;
/// Struct fields of one type, on all levels together. Each is an Arrow array in every batch.
pub const MAX_TYPE_FIELDS: usize = 1_024;
/// Bytes of the name of a struct field, as for a column name.
pub const MAX_FIELD_NAME_BYTES: usize = 128;

/// Interned bytes above which queries and definitions get no new nested type.
pub(super) const MAX_INTERNED_BYTES: usize = 32 << 20;
/// The same for deserialized schemas. It is higher, so that the catalog still loads after queries have reached their limit.
pub(super) const MAX_DESERIALIZED_BYTES: usize = 256 << 20;

/// The type of a key part or a declared column. `Display` gives the text that [`Self::parse`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ValueType {
    /// 64-bit signed integer.
    Int64,
    /// IEEE 754 double.
    Float64,
    /// UTF-8 text.
    String,
    /// True or false.
    Bool,
    /// An instant, µs since the Unix epoch, UTC.
    Timestamp,
    /// A calendar day, days since 1970-01-01.
    Date,
    /// Raw bytes; base64 in JSON.
    Bytes,
    /// A JSON document, kept as its text.
    Json,
    /// An exact decimal number. [`Self::decimal`] checks the parameters.
    Decimal {
        /// Digits in all: 1 to [`MAX_DECIMAL_PRECISION`].
        precision: u8,
        /// Digits after the point: 0 to `precision`.
        scale: u8,
    },
    /// A UUID of 16 bytes. SQL sees it as lower-case text, which sorts as the bytes do.
    Uuid,
    /// A duration of months, days and microseconds, as in PostgreSQL.
    Interval,
    /// A list whose elements have this type or are null. See [`Self::list`].
    List(&'static ValueType),
    /// Named fields, each of which may be null. See [`Self::structure`].
    Struct(&'static [(String, ValueType)]),
}

#[derive(Default)]
struct Interner {
    elements: HashSet<&'static ValueType>,
    fields: HashSet<&'static [(String, ValueType)]>,
    bytes: usize,
}

/// Held only for a lookup and an insert.
static INTERNER: LazyLock<Mutex<Interner>> = LazyLock::new(Mutex::default);

impl Interner {
    fn reserve(&mut self, bytes: usize, limit: usize) -> Result<()> {
        if self.bytes + bytes > limit {
            let mib = limit >> 20;
            return Err(Error::refused(format!("this process holds {mib} MiB of distinct list and struct types: restart it to add more")));
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl ValueType {
    /// The indefinite article of the type's name, for messages.
    #[must_use]
    pub fn article(self) -> &'static str {
        if matches!(self, Self::Int64 | Self::Interval) { "an" } else { "a" }
    }

    /// All types without parameters, in the order of documentation.
    pub const ALL: [Self; 10] = [
        Self::Int64,
        Self::Float64,
        Self::String,
        Self::Bool,
        Self::Timestamp,
        Self::Date,
        Self::Bytes,
        Self::Json,
        Self::Uuid,
        Self::Interval,
    ];

    /// The name without parameters, such as `decimal`. `Display` gives the whole type.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Int64 => "int64",
            Self::Float64 => "float64",
            Self::String => "string",
            Self::Bool => "bool",
            Self::Timestamp => "timestamp",
            Self::Date => "date",
            Self::Bytes => "bytes",
            Self::Json => "json",
            Self::Decimal { .. } => "decimal",
            Self::Uuid => "uuid",
            Self::Interval => "interval",
            Self::List(_) => "list",
            Self::Struct(_) => "struct",
        }
    }

    /// `decimal(precision, scale)`.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the allowed ranges.
    pub fn decimal(precision: u8, scale: u8) -> Result<Self> {
        if (1..=MAX_DECIMAL_PRECISION).contains(&precision) && scale <= precision {
            return Ok(Self::Decimal { precision, scale });
        }
        Err(Error::invalid(format!(
            "decimal({precision},{scale}): the precision must be 1 to {MAX_DECIMAL_PRECISION}, and the scale 0 to the precision"
        )))
    }

    /// `list<element>`.
    ///
    /// # Errors
    /// `InvalidArgument` above [`MAX_TYPE_DEPTH`]; `FailedPrecondition` if the process holds too many types.
    pub fn list(element: Self) -> Result<Self> {
        Self::intern_list(element, MAX_INTERNED_BYTES)
    }

    /// `struct<name: type, …>`.
    ///
    /// # Errors
    /// As [`Self::list`], and `InvalidArgument` for no fields, too many fields, and names that are empty, too long or repeated.
    pub fn structure(fields: Vec<(String, Self)>) -> Result<Self> {
        Self::intern_struct(fields, MAX_INTERNED_BYTES)
    }

    pub(super) fn intern_list(element: Self, limit: usize) -> Result<Self> {
        check_depth(1 + element.depth())?;
        let mut interner = INTERNER.lock();
        if let Some(known) = interner.elements.get(&element).copied() {
            return Ok(Self::List(known));
        }
        interner.reserve(2 * size_of::<Self>(), limit)?;
        let element: &'static Self = Box::leak(Box::new(element));
        interner.elements.insert(element);
        Ok(Self::List(element))
    }

    pub(super) fn intern_struct(fields: Vec<(String, Self)>, limit: usize) -> Result<Self> {
        check_fields(&fields)?;
        let mut interner = INTERNER.lock();
        if let Some(known) = interner.fields.get(fields.as_slice()).copied() {
            return Ok(Self::Struct(known));
        }
        interner.reserve(fields.iter().map(|(name, _)| name.capacity() + 2 * size_of::<(String, Self)>()).sum(), limit)?;
        let fields: &'static [(String, Self)] = Box::leak(fields.into_boxed_slice());
        interner.fields.insert(fields);
        Ok(Self::Struct(fields))
    }

    /// Whether it is a list or a struct.
    #[must_use]
    pub const fn is_nested(self) -> bool {
        matches!(self, Self::List(_) | Self::Struct(_))
    }

    /// Whether a key part may have this type. Lists and structs have no key encoding.
    #[must_use]
    pub const fn can_be_key(self) -> bool {
        !self.is_nested()
    }

    /// Whether scans compare values of this type, so that predicates other than the null tests can be pushed down.
    /// Intervals are not compared even in keys: `P1D` and `PT24H` are equal in SQL, but they are different keys and cells.
    #[must_use]
    pub const fn is_comparable(self) -> bool {
        !matches!(self, Self::Interval | Self::List(_) | Self::Struct(_))
    }

    /// Whether servers of every RPC version know this type.
    #[must_use]
    pub const fn is_basic(self) -> bool {
        !matches!(self, Self::Decimal { .. } | Self::Uuid | Self::Interval | Self::List(_) | Self::Struct(_))
    }

    /// Whether every cell of this type is a cell of `other` with the same value. A decimal may gain precision at the same scale.
    #[must_use]
    pub fn widens_to(self, other: Self) -> bool {
        match (self, other) {
            (Self::Decimal { precision, scale }, Self::Decimal { precision: wider, scale: same }) => precision <= wider && scale == same,
            (Self::List(element), Self::List(wider)) => element.widens_to(*wider),
            (Self::Struct(fields), Self::Struct(wider)) => {
                fields.len() == wider.len() && fields.iter().zip(wider).all(|(a, b)| a.0 == b.0 && a.1.widens_to(b.1))
            }
            _ => self == other,
        }
    }

    fn depth(self) -> usize {
        match self {
            Self::List(element) => 1 + element.depth(),
            Self::Struct(fields) => 1 + fields.iter().map(|(_, ty)| ty.depth()).max().unwrap_or(0),
            _ => 0,
        }
    }

    fn field_count(self) -> usize {
        match self {
            Self::List(element) => element.field_count(),
            Self::Struct(fields) => fields.iter().map(|(_, ty)| 1 + ty.field_count()).sum(),
            _ => 0,
        }
    }
}

pub(super) fn check_depth(depth: usize) -> Result<()> {
    if depth > MAX_TYPE_DEPTH {
        return Err(Error::invalid(format!("lists and structs nest at most {MAX_TYPE_DEPTH} levels deep: use json for deeper values")));
    }
    Ok(())
}

pub(super) fn check_field_count(count: usize) -> Result<()> {
    if !(1..=MAX_TYPE_FIELDS).contains(&count) {
        return Err(Error::invalid(format!("a struct has 1 to {MAX_TYPE_FIELDS} fields, nested ones included: use json for other values")));
    }
    Ok(())
}

fn check_fields(fields: &[(String, ValueType)]) -> Result<()> {
    check_field_count(fields.iter().map(|(_, ty)| 1 + ty.field_count()).sum())?;
    let mut seen = HashSet::with_capacity(fields.len());
    for (name, ty) in fields {
        check_depth(1 + ty.depth())?;
        if name.is_empty() || name.len() > MAX_FIELD_NAME_BYTES {
            return Err(Error::invalid(format!("a struct field has a name of {} bytes: write 1 to {MAX_FIELD_NAME_BYTES}", name.len())));
        }
        if !seen.insert(name.as_str()) {
            return Err(Error::invalid(format!("struct field '{name}' is declared twice")));
        }
    }
    Ok(())
}

/// Whether a character may be part of a type name, or of a field name without quotes.
pub(super) fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(f, "decimal({precision},{scale})"),
            Self::List(element) => write!(f, "list<{element}>"),
            Self::Struct(fields) => {
                for (i, (name, ty)) in fields.iter().enumerate() {
                    f.write_str(if i == 0 { "struct<" } else { ", " })?;
                    if name.chars().all(is_word_char) {
                        write!(f, "{name}: {ty}")?;
                    } else {
                        write!(f, "\"{}\": {ty}", name.replace('"', "\"\""))?;
                    }
                }
                f.write_str(">")
            }
            _ => f.write_str(self.name()),
        }
    }
}
