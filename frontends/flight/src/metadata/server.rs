//! The server's capabilities. JDBC's `DatabaseMetaData` fails for a value that is missing, so all are listed.

use arrow::array::RecordBatch;
use arrow_flight::error::Result;
use arrow_flight::sql::metadata::SqlInfoDataBuilder;
use arrow_flight::sql::{CommandGetSqlInfo, SqlInfo, SqlNullOrdering, SqlSupportedCaseSensitivity, SqlSupportedTransaction};
use std::collections::BTreeMap;

const TEXTS: &[(SqlInfo, &str)] = &[
    (SqlInfo::FlightSqlServerName, "Stele"),
    (SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION")),
    (SqlInfo::FlightSqlServerArrowVersion, arrow::ARROW_VERSION),
    (SqlInfo::SqlIdentifierQuoteChar, "\""),
    (SqlInfo::SqlSearchStringEscape, "\\"),
    (SqlInfo::SqlExtraNameCharacters, ""),
    (SqlInfo::SqlCatalogTerm, "catalog"),
    (SqlInfo::SqlSchemaTerm, "dataset"),
    (SqlInfo::SqlProcedureTerm, "procedure"),
];
const WORD_LISTS: &[(SqlInfo, &str)] = &[
    (SqlInfo::SqlKeywords, "EXPLAIN ILIKE LIMIT OFFSET QUALIFY SHOW"),
    (SqlInfo::SqlNumericFunctions, "ABS ACOS ASIN ATAN ATAN2 COS COT DEGREES EXP FLOOR LOG10 PI POWER RADIANS ROUND SIN SQRT TAN"),
    (SqlInfo::SqlStringFunctions, "ASCII CHAR_LENGTH CONCAT LEFT LENGTH LTRIM OCTET_LENGTH POSITION REPEAT REPLACE RIGHT RTRIM SUBSTRING"),
    (SqlInfo::SqlSystemFunctions, "IFNULL"),
    (SqlInfo::SqlDatetimeFunctions, "CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP EXTRACT NOW"),
];
const TRUE: &[SqlInfo] = &[
    SqlInfo::FlightSqlServerSql,
    SqlInfo::FlightSqlServerCancel,
    SqlInfo::FlightSqlServerBulkIngestion,
    SqlInfo::SqlDdlSchema,
    SqlInfo::SqlDdlTable,
    SqlInfo::SqlAllTablesAreSelectable,
    SqlInfo::SqlSupportsColumnAliasing,
    SqlInfo::SqlNullPlusNullIsNull,
    SqlInfo::SqlSupportsTableCorrelationNames,
    SqlInfo::SqlSupportsExpressionsInOrderBy,
    SqlInfo::SqlSupportsOrderByUnrelated,
    SqlInfo::SqlSupportsLikeEscapeClause,
    SqlInfo::SqlSupportsNonNullableColumns,
    SqlInfo::SqlCatalogAtStart,
    SqlInfo::SqlCorrelatedSubqueriesSupported,
    SqlInfo::SqlMaxRowSizeIncludesBlobs,
];
const FALSE: &[SqlInfo] = &[
    SqlInfo::FlightSqlServerReadOnly,
    SqlInfo::FlightSqlServerSubstrait,
    SqlInfo::FlightSqlServerIngestTransactionsSupported,
    SqlInfo::SqlDdlCatalog,
    SqlInfo::SqlSupportsDifferentTableCorrelationNames,
    SqlInfo::SqlSupportsIntegrityEnhancementFacility,
    SqlInfo::SqlSelectForUpdateSupported,
    SqlInfo::SqlStoredProceduresSupported,
    SqlInfo::SqlTransactionsSupported,
    SqlInfo::SqlDataDefinitionCausesTransactionCommit,
    SqlInfo::SqlDataDefinitionsInTransactionsIgnored,
    SqlInfo::SqlBatchUpdatesSupported,
    SqlInfo::SqlSavepointsSupported,
    SqlInfo::SqlNamedParametersSupported,
    SqlInfo::SqlLocatorsUpdateCopy,
    SqlInfo::SqlStoredFunctionsUsingCallSyntaxSupported,
];
/// Enum values, and bitmasks over the enums of `FlightSql.proto`.
const NUMBERS: &[(SqlInfo, i32)] = &[
    (SqlInfo::FlightSqlServerTransaction, SqlSupportedTransaction::None as i32),
    (SqlInfo::SqlIdentifierCase, SqlSupportedCaseSensitivity::SqlCaseSensitivityLowercase as i32),
    // The enum has no value for case-sensitive names.
    (SqlInfo::SqlQuotedIdentifierCase, SqlSupportedCaseSensitivity::SqlCaseSensitivityUnknown as i32),
    (SqlInfo::SqlNullOrdering, SqlNullOrdering::SqlNullsSortedHigh as i32),
    // All kinds of these.
    (SqlInfo::SqlSupportedGroupBy, 0b11),
    (SqlInfo::SqlSupportedSubqueries, 0b1111),
    (SqlInfo::SqlSupportedUnions, 0b11),
    (SqlInfo::SqlOuterJoinsSupportLevel, 0b110),
    // The lowest levels.
    (SqlInfo::SqlSupportedGrammar, 0b1),
    (SqlInfo::SqlAnsi92SupportedLevel, 0b1),
    // Forward-only and read-only.
    (SqlInfo::SqlSupportedResultSetTypes, 0b10),
    (SqlInfo::SqlSupportedConcurrenciesForResultSetForwardOnly, 0b10),
];
const ZERO: &[SqlInfo] = &[
    SqlInfo::FlightSqlServerStatementTimeout,
    SqlInfo::FlightSqlServerTransactionTimeout,
    SqlInfo::SqlSchemasSupportedActions,
    SqlInfo::SqlCatalogsSupportedActions,
    SqlInfo::SqlSupportedPositionedCommands,
    SqlInfo::SqlSupportedTransactionsIsolationLevels,
    SqlInfo::SqlSupportedConcurrenciesForResultSetUnspecified,
    SqlInfo::SqlSupportedConcurrenciesForResultSetScrollSensitive,
    SqlInfo::SqlSupportedConcurrenciesForResultSetScrollInsensitive,
];

pub fn info(command: CommandGetSqlInfo) -> Result<RecordBatch> {
    let mut builder = SqlInfoDataBuilder::new();
    // For these limits, zero means unknown. The one flag among them is replaced below.
    (SqlInfo::SqlMaxBinaryLiteralLength as u32..=SqlInfo::SqlMaxUsernameLength as u32).for_each(|name| builder.append(name, 0_i64));
    TEXTS.iter().for_each(|&(name, text)| builder.append(name, text));
    WORD_LISTS.iter().for_each(|&(name, words)| builder.append(name, words.split(' ').map(str::to_owned).collect::<Vec<_>>()));
    TRUE.iter().for_each(|&name| builder.append(name, true));
    FALSE.iter().for_each(|&name| builder.append(name, false));
    NUMBERS.iter().for_each(|&(name, number)| builder.append(name, number));
    ZERO.iter().for_each(|&name| builder.append(name, 0_i32));
    // JDBC reads this one as 64 bits.
    builder.append(SqlInfo::SqlDefaultTransactionIsolation, 0_i64);
    builder.append(SqlInfo::SqlSupportsConvert, BTreeMap::<i32, Vec<i32>>::new());
    command.into_builder(&builder.build()?).build()
}
