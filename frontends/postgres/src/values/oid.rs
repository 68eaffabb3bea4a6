//! Type OIDs, and the description of a result column.

use crate::error::{PgError, Result};
use common::schema::SqlType;
use datafusion::arrow::datatypes::{DataType, Field};
use query::client::{PgType, Scalar};

/// Each type with its OID, the OID of its array, and its size. The last rows are `varchar`, `bpchar`, `name` and `oid`.
const TYPES: [(Scalar, u32, u32, i16); 21] = [
    (Scalar::Int8, 20, 1016, 8),
    (Scalar::Text, 25, 1009, -1),
    (Scalar::Bool, 16, 1000, 1),
    (Scalar::Int2, 21, 1005, 2),
    (Scalar::Int4, 23, 1007, 4),
    (Scalar::Float4, 700, 1021, 4),
    (Scalar::Float8, 701, 1022, 8),
    (Scalar::Numeric, 1700, 1231, -1),
    (Scalar::Bytea, 17, 1001, -1),
    (Scalar::Date, 1082, 1182, 4),
    (Scalar::Time, 1083, 1183, 8),
    (Scalar::Timestamp, 1114, 1115, 8),
    (Scalar::Timestamptz, 1184, 1185, 8),
    (Scalar::Interval, 1186, 1187, 16),
    (Scalar::Uuid, 2950, 2951, 16),
    (Scalar::Json, 114, 199, -1),
    (Scalar::Jsonb, 3802, 3807, -1),
    (Scalar::Text, 1043, 1015, -1),
    (Scalar::Text, 1042, 1014, -1),
    (Scalar::Text, 19, 1003, 64),
    (Scalar::Int4, 26, 1028, 4),
];
/// The OIDs with which a client leaves a type to the server.
const UNSPECIFIED: [u32; 2] = [0, 705];
const BPCHAR: u32 = 1042;
pub(crate) const VARCHAR: u32 = 1043;

/// The type modifier of `varchar(n)` and `char(n)` includes a header.
pub(crate) fn length_modifier(length: u32) -> i32 {
    4_i32.saturating_add_unsigned(length)
}

fn oid_and_size(ty: PgType) -> (u32, i16) {
    let (_, scalar, array, size) = *TYPES.iter().find(|row| row.0 == ty.scalar).expect("every type has an OID");
    if ty.is_array { (array, -1) } else { (scalar, size) }
}

pub(crate) fn oid_of(ty: PgType) -> u32 {
    oid_and_size(ty).0
}

/// The type that a client has declared, if it has.
pub(crate) fn type_of(oid: u32) -> Result<Option<PgType>> {
    match TYPES.iter().find(|row| row.1 == oid || row.2 == oid) {
        Some(row) => Ok(Some(PgType { scalar: row.0, is_array: row.2 == oid })),
        None if UNSPECIFIED.contains(&oid) => Ok(None),
        None => Err(PgError::unsupported(format!("the type with OID {oid} is not supported: send the value as text"))),
    }
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Column {
    pub name: String,
    /// Text for a type that only the catalogs have.
    pub ty: PgType,
    pub oid: u32,
    pub size: i16,
    pub modifier: i32,
    /// The type, where it changes the width or the text of values of `ty`.
    pub declared: Option<SqlType>,
}

impl From<&Field> for Column {
    fn from(field: &Field) -> Self {
        let (mut ty, declared) = (PgType::of_field(field), SqlType::of_field(field));
        if declared == Some(SqlType::RealArray) {
            ty.scalar = Scalar::Float4;
        }
        let (oid, size) = match declared {
            Some(SqlType::Smallint | SqlType::SmallintArray) => oid_and_size(PgType { scalar: Scalar::Int2, ..ty }),
            Some(SqlType::Integer | SqlType::IntegerArray) => oid_and_size(PgType { scalar: Scalar::Int4, ..ty }),
            Some(SqlType::Char(_)) => (BPCHAR, -1),
            Some(SqlType::Varchar) => (VARCHAR, -1),
            _ => oid_and_size(ty),
        };
        let modifier = match declared {
            Some(SqlType::Char(length)) => length_modifier(length),
            other => other.and_then(SqlType::precision).map_or_else(|| PgType::modifier(field), i32::from),
        };
        let declared = declared.filter(|declared| match (declared, field.data_type()) {
            (SqlType::Numeric(least), DataType::Decimal128(_, scale)) => *least < scale.unsigned_abs(),
            _ => ty.scalar == Scalar::Int8 || oid == BPCHAR,
        });
        Self { name: field.name().replace('\0', ""), ty, oid, size, modifier, declared }
    }
}

impl From<&pg_catalog::Field> for Column {
    fn from(field: &pg_catalog::Field) -> Self {
        let ty = type_of(field.type_oid).ok().flatten().unwrap_or(Scalar::Text.into());
        Self { name: field.name.clone(), ty, oid: field.type_oid, size: field.type_size, modifier: -1, declared: None }
    }
}
