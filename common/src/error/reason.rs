//! Error reasons, and the table that maps each to its SQLSTATE.

use serde::de::IntoDeserializer;
use serde::{Deserialize, Deserializer, Serialize};

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $sqlstate:literal,)*) => {
        /// The cause of an error, for callers that need more than its kind. It is set where the error arises.
        ///
        /// Most are PostgreSQL's condition names. RPCs and REST responses carry the name in snake case, so a name never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Reason {
            $($(#[$doc])* #[doc = concat!("SQLSTATE `", $sqlstate, "`.")] $name,)*
        }

        impl Reason {
            /// The code that SQL clients receive.
            #[must_use]
            pub const fn sqlstate(self) -> &'static str {
                [$($sqlstate),*][self as usize]
            }
        }
    };
}

reasons! {
    Warning = "01000",
    ConnectionFailure = "08006",
    ProtocolViolation = "08P01",
    FeatureNotSupported = "0A000",
    CardinalityViolation = "21000",
    DataException = "22000",
    StringDataRightTruncation = "22001",
    NumericValueOutOfRange = "22003",
    NullValueNotAllowed = "22004",
    InvalidDatetimeFormat = "22007",
    DatetimeFieldOverflow = "22008",
    InvalidTimeZoneDisplacementValue = "22009",
    InvalidUseOfEscapeCharacter = "2200C",
    SubstringError = "22011",
    DivisionByZero = "22012",
    InvalidPrecedingOrFollowingSize = "22013",
    InvalidArgumentForNtileFunction = "22014",
    IntervalFieldOverflow = "22015",
    InvalidArgumentForNthValueFunction = "22016",
    InvalidRegularExpression = "2201B",
    InvalidArgumentForLogarithm = "2201E",
    InvalidArgumentForPowerFunction = "2201F",
    InvalidArgumentForWidthBucketFunction = "2201G",
    InvalidRowCountInLimitClause = "2201W",
    InvalidRowCountInResultOffsetClause = "2201X",
    CharacterNotInRepertoire = "22021",
    InvalidParameterValue = "22023",
    InvalidEscapeSequence = "22025",
    ArraySubscriptError = "2202E",
    InvalidTextRepresentation = "22P02",
    InvalidBinaryRepresentation = "22P03",
    BadCopyFileFormat = "22P04",
    UntranslatableCharacter = "22P05",
    NotNullViolation = "23502",
    UniqueViolation = "23505",
    CheckViolation = "23514",
    ActiveSqlTransaction = "25001",
    ReadOnlySqlTransaction = "25006",
    NoActiveSqlTransaction = "25P01",
    InFailedSqlTransaction = "25P02",
    IdleInTransactionSessionTimeout = "25P03",
    InvalidSqlStatementName = "26000",
    InvalidAuthorizationSpecification = "28000",
    InvalidPassword = "28P01",
    DependentObjectsStillExist = "2BP01",
    InvalidCursorName = "34000",
    InvalidSavepointSpecification = "3B001",
    InvalidSchemaName = "3F000",
    SerializationFailure = "40001",
    StatementCompletionUnknown = "40003",
    DeadlockDetected = "40P01",
    InsufficientPrivilege = "42501",
    SyntaxError = "42601",
    InvalidName = "42602",
    DuplicateColumn = "42701",
    AmbiguousColumn = "42702",
    UndefinedColumn = "42703",
    UndefinedObject = "42704",
    DuplicateObject = "42710",
    DuplicateAlias = "42712",
    AmbiguousFunction = "42725",
    GroupingError = "42803",
    DatatypeMismatch = "42804",
    WrongObjectType = "42809",
    CannotCoerce = "42846",
    UndefinedFunction = "42883",
    GeneratedAlways = "428C9",
    ReservedName = "42939",
    UndefinedTable = "42P01",
    UndefinedParameter = "42P02",
    DuplicateCursor = "42P03",
    DuplicatePreparedStatement = "42P05",
    DuplicateSchema = "42P06",
    DuplicateTable = "42P07",
    AmbiguousParameter = "42P08",
    AmbiguousAlias = "42P09",
    InvalidColumnReference = "42P10",
    InvalidTableDefinition = "42P16",
    InvalidObjectDefinition = "42P17",
    IndeterminateDatatype = "42P18",
    InvalidRecursion = "42P19",
    WindowingError = "42P20",
    CollationMismatch = "42P21",
    InsufficientResources = "53000",
    TooManyConnections = "53300",
    ProgramLimitExceeded = "54000",
    StatementTooComplex = "54001",
    TooManyColumns = "54011",
    TooManyArguments = "54023",
    ObjectNotInPrerequisiteState = "55000",
    ObjectInUse = "55006",
    CantChangeRuntimeParam = "55P02",
    QueryCanceled = "57014",
    AdminShutdown = "57P01",
    SystemError = "58000",
    SnapshotTooOld = "72000",
    InternalError = "XX000",
    DataCorrupted = "XX001",

    /// The columns of a prepared statement have changed since it was described.
    ResultTypeChanged = "0A000",
    /// A data test of a derived table has failed. The error's subject is the test.
    DataTestFailed = "23000",
    /// A principal has reached one of its quotas.
    QuotaReached = "53000",
    /// A query or a run needs more memory than it may use.
    OutOfMemory = "53000",
    /// The store belongs to a cluster whose state the master's data folder lacks.
    RestoreNeeded = "55000",
    /// The client sent a request body too slowly.
    UploadTimedOut = "57014",
    /// A scan lost its tablet after it had returned rows.
    ScanInterrupted = "58000",
    /// A stage worker has failed. The error's subject is its address.
    WorkerLost = "58000",
    /// A stage has stopped for no fault of the query or of a known worker.
    StageAbandoned = "58000",
    /// A data folder is a copy of another one that is or was in use.
    CopiedFolder = "55000",
    /// A tablet server and the master leader use different copies of the object store.
    CopiedStore = "55000",
}

impl Reason {
    /// The reason with this name in snake case. `None` for an unknown name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::deserialize(IntoDeserializer::<serde::de::value::Error>::into_deserializer(name)).ok()
    }
}

/// Reads an unknown reason as none, so that the rest of a newer peer's error survives.
pub(super) fn if_known<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Reason>, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.as_deref().and_then(Reason::named))
}
