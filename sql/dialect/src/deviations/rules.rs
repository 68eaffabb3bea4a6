//! The lint rules for deviations. `docs/reference/sql-deviations.md` names each of them.

/// A construct that PostgreSQL rejects, or that has another value than there or in the database that it comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deviation {
    /// The stable name of its lint rule.
    pub rule: &'static str,
    /// The construct, its behaviour, and an alternative.
    pub message: &'static str,
}

/// All deviations that [`crate::deviations()`] detects.
pub const DEVIATIONS: [Deviation; 40] = [
    Deviation {
        rule: "subquery-order",
        message: "the ORDER BY of a subquery is lost in a join, UNION, DISTINCT or unnest: sort in the outer query, aggregate or window",
    },
    Deviation {
        rule: "integer-shift",
        message: "a shift of an int or of an integer literal has 64 bits, and 32 in PostgreSQL: cast the operand to bigint",
    },
    Deviation { rule: "integer-hex", message: "to_hex of a negative int has 16 digits, and 8 in PostgreSQL: cast the argument to bigint" },
    Deviation {
        rule: "decimal-text",
        message: "a computed decimal prints with one scale for all rows, unlike in PostgreSQL: write round(x, n) first",
    },
    Deviation {
        rule: "small-quotient",
        message: "a decimal quotient has a fixed scale, so a very small one loses digits: cast to double precision",
    },
    Deviation {
        rule: "rounded-product",
        message: "a product whose type would exceed 38 digits is rounded: round it, or cast the operands to fewer digits",
    },
    Deviation { rule: "numeric-cast", message: "a cast of a float or of text to numeric keeps 18 fractional digits: write numeric(p, s)" },
    Deviation {
        rule: "recursive-decimal",
        message: "a decimal column of a recursive query is rounded to the scale of its first term: use an integer or a double",
    },
    Deviation {
        rule: "double-result",
        message: "power, sqrt, exp, logarithms and variances of exact numbers are doubles: cast the argument to double precision",
    },
    Deviation { rule: "real-sum", message: "sum of a real is a double, and a real in PostgreSQL: cast the argument to double precision" },
    Deviation {
        rule: "timestamp-text",
        message: "a timestamp prints without the +00 of a timestamptz: write to_char, or cast it to timestamp first",
    },
    Deviation {
        rule: "time-zone-direction",
        message: "AT TIME ZONE reads a list element, or an untyped column after AT TIME ZONE 'UTC', as an instant: cast it first",
    },
    Deviation {
        rule: "time-zone-pattern",
        message: "TZ in to_char of a timestamp is UTC, and empty in PostgreSQL: cast the value to timestamptz",
    },
    Deviation {
        rule: "c-format",
        message: "a to_char, to_date or to_timestamp pattern with % is a C format: write YYYY-MM-DD, or call strftime or strptime",
    },
    Deviation {
        rule: "interval-sum",
        message: "a sum of intervals moves hours to days above 292 years: write justify_hours, or extract the epoch",
    },
    Deviation {
        rule: "char-padding",
        message: "a cast to char(n), or a choice between one and other text, has no padding: write rpad, or cast to varchar(n)",
    },
    Deviation {
        rule: "regex-alternation",
        message: "the first alternative that matches wins, and the longest in PostgreSQL: write ab? for a|ab",
    },
    Deviation {
        rule: "regexp-extract",
        message: "regexp_extract without a match is '' as in DuckDB, and null in BigQuery: write regexp_substr for null",
    },
    Deviation {
        rule: "json-comparison",
        message: "grouping, DISTINCT, set operations, ORDER BY and IN with a subquery compare JSON by its text: extract a value with ->>",
    },
    Deviation {
        rule: "lost-type",
        message: "JSON or a UUID becomes text in a computed row, or in a list of a recursive query: cast it again",
    },
    Deviation {
        rule: "lenient-json",
        message: "json_array_length, json_array_elements and json_object_keys accept any document: write the jsonb_ function",
    },
    Deviation {
        rule: "json-value",
        message: "json_value is unquoted text as in BigQuery, and JSON in DuckDB: write json_extract_scalar or json_extract",
    },
    Deviation {
        rule: "fractional-division",
        message: "this division keeps a fraction, which PostgreSQL drops for a cardinality or an array_position: cast that to int",
    },
    Deviation {
        rule: "array-dimensions",
        message: "an array of several dimensions is a list of lists, and unnest removes one level: write flatten or cardinality",
    },
    Deviation {
        rule: "timestamp-array",
        message: "an array of timestamps is a timestamptz[], so a local time that the zone skips moves: cast the elements to text",
    },
    Deviation {
        rule: "list-comparison",
        message: "intervals, JSON and the float -0 inside a list or a row are compared as they are stored: normalize the elements",
    },
    Deviation { rule: "bytes-text", message: "concat and string_agg read bytes as UTF-8 text: write encode(x, 'hex')" },
    Deviation {
        rule: "json-scalar",
        message: "element 0 or -1 of a json scalar is that scalar, and null in PostgreSQL: test json_typeof, or use jsonb",
    },
    Deviation { rule: "statement-time", message: "statement_timestamp() is the start of the transaction: write now()" },
    Deviation { rule: "json-spacing", message: "json_agg puts no line break between rows or arrays, as PostgreSQL does: write jsonb_agg" },
    Deviation {
        rule: "grouping-alias",
        message: "grouping sets take two aliases of one expression for one key: repeat it in an outer query",
    },
    Deviation { rule: "join-row", message: "the whole row of a join is null where an outer join finds no match: name one of its columns" },
    Deviation {
        rule: "surplus-columns",
        message: "the subquery of SET (…) has more columns than are assigned, and the last ones are ignored: remove them",
    },
    Deviation {
        rule: "jsonb-text",
        message: "JSON in a column without a SQL type keeps its writer's white space and key order as text: cast it to jsonb first",
    },
    Deviation {
        rule: "mixed-types",
        message: "CASE or UNION of text and another type gives text, and an error in PostgreSQL: cast the branches to one type",
    },
    Deviation {
        rule: "literal-append",
        message: "|| appends a quoted literal to an array as one element, and PostgreSQL rejects it: write array_append",
    },
    Deviation {
        rule: "text-as-json",
        message: "a JSON operator gives null for text that is not JSON, and PostgreSQL rejects text: cast the operand to jsonb",
    },
    Deviation {
        rule: "json-boolean",
        message: "a cast of JSON to boolean accepts the numbers 1 and 0, unlike in PostgreSQL: extract the value with ->> first",
    },
    Deviation {
        rule: "like-escape",
        message: "a LIKE pattern can end in its escape character, which PostgreSQL rejects: double its backslashes, or write ESCAPE ''",
    },
    Deviation {
        rule: "null-character",
        message: "the argument of chr can be 0, which gives a null character here and an error in PostgreSQL: avoid 0, or use bytea",
    },
];
