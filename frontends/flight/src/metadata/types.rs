//! The scalar column types, as JDBC and ODBC describe them.

use arrow::array::RecordBatch;
use arrow_flight::error::Result;
use arrow_flight::sql::metadata::{XdbcTypeInfo, XdbcTypeInfoDataBuilder};
use arrow_flight::sql::{CommandGetXdbcTypeInfo, Nullable, Searchable, XdbcDataType};

/// The name in SQL, the type, the precision, and the start of a quoted literal.
const TYPES: [(&str, XdbcDataType, Option<i32>, Option<&str>); 11] = [
    ("boolean", XdbcDataType::XdbcBit, Some(1), None),
    ("bigint", XdbcDataType::XdbcBigint, Some(19), None),
    ("bytea", XdbcDataType::XdbcVarbinary, None, Some("X'")),
    ("decimal", XdbcDataType::XdbcDecimal, Some(38), None),
    ("double precision", XdbcDataType::XdbcDouble, Some(15), None),
    ("interval", XdbcDataType::XdbcInterval, None, Some("INTERVAL '")),
    ("text", XdbcDataType::XdbcVarchar, None, Some("'")),
    ("json", XdbcDataType::XdbcLongvarchar, None, Some("'")),
    ("uuid", XdbcDataType::XdbcChar, Some(36), Some("'")),
    ("date", XdbcDataType::XdbcDate, Some(10), Some("DATE '")),
    ("timestamp", XdbcDataType::XdbcTimestamp, Some(26), Some("TIMESTAMP '")),
];

pub fn info(command: CommandGetXdbcTypeInfo) -> Result<RecordBatch> {
    let mut builder = XdbcTypeInfoDataBuilder::new();
    for (name, data_type, column_size, prefix) in TYPES {
        let is_text = data_type == XdbcDataType::XdbcVarchar;
        builder.append(XdbcTypeInfo {
            type_name: name.to_owned(),
            data_type,
            sql_data_type: data_type,
            column_size,
            literal_prefix: prefix.map(str::to_owned),
            literal_suffix: prefix.map(|_| "'".to_owned()),
            create_params: (data_type == XdbcDataType::XdbcDecimal).then(|| vec!["precision".to_owned(), "scale".to_owned()]),
            nullable: Nullable::NullabilityNullable,
            case_sensitive: is_text,
            searchable: if is_text { Searchable::Full } else { Searchable::Basic },
            ..XdbcTypeInfo::default()
        });
    }
    command.into_builder(&builder.build()?).build()
}
