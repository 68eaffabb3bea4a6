//! The expected values and SQLSTATEs are PostgreSQL's.

use super::*;
use common::value::ValueType;
use query::client::{PgType, Scalar};
use sql_dialect::client::SessionZone;

const CENTS: ValueType = ValueType::Decimal { precision: 4, scale: 2 };

fn berlin() -> SessionZone {
    SessionZone::parse("Europe/Berlin").unwrap()
}

fn or_sqlstate(result: common::Result<String>) -> String {
    result.unwrap_or_else(|error| error.reason.unwrap().sqlstate().to_owned())
}

#[test]
fn text_is_read_and_printed() {
    let array = |scalar: Scalar| PgType { is_array: true, ..scalar.into() };
    for (ty, text, expected) in [
        (Scalar::Int2.into(), " -32768 ", "-32768"),
        (Scalar::Int2.into(), "32768", "22003"),
        (Scalar::Int8.into(), "1.0", "22P02"),
        (Scalar::Bool.into(), " Ye", "true"),
        (Scalar::Bool.into(), "o", "22P02"),
        (Scalar::Numeric.into(), "1.50e1", "15.0"),
        (Scalar::Bytea.into(), r"a\\\377", r"\x615cff"),
        (Scalar::Bytea.into(), r"\400", "22P02"),
        (Scalar::Json.into(), "{a}", "22P02"),
        (Scalar::Timestamptz.into(), "2024-07-01 00:00Z", "2024-07-01 02:00:00+02"),
        (array(Scalar::Text), r#"{ a ,null,"null","","b\"c"}"#, r#"{a,NULL,"null","","b\"c"}"#),
        (array(Scalar::Int4), "{1,", "22P02"),
    ] {
        assert_eq!(or_sqlstate(Datum::parse(ty, text, berlin()).map(|datum| datum.text(berlin()).unwrap())), expected, "{text}");
    }
}

#[test]
fn assignments_round_and_use_the_zone_of_the_session() {
    for (from, text, to, expected) in [
        (Scalar::Numeric, "2.5", ValueType::Int64, "3"),
        (Scalar::Float8, "2.5", ValueType::Int64, "2"),
        (Scalar::Float8, "NaN", ValueType::Int64, "22003"),
        (Scalar::Numeric, "9223372036854775807.5", ValueType::Int64, "22003"),
        (Scalar::Numeric, "-1.005", CENTS, "-1.01"),
        (Scalar::Numeric, "99.995", CENTS, "22003"),
        (Scalar::Numeric, "100", CENTS, "22003"),
        (Scalar::Text, "7", CENTS, "7.00"),
        (Scalar::Bool, "t", ValueType::Int64, "42804"),
        (Scalar::Timestamptz, "2024-06-30 23:00Z", ValueType::Date, "2024-07-01"),
        (Scalar::Date, "2024-07-01", ValueType::Timestamp, "2024-06-30T22:00:00Z"),
    ] {
        let assigned = assign::assign(Datum::parse(from.into(), text, berlin()).unwrap(), to, berlin());
        assert_eq!(or_sqlstate(assigned.map(|value| value.unwrap().to_text())), expected, "{text} as {to}");
    }
}

#[test]
fn only_lost_digits_count_as_rounding() {
    let rounds = |text| is_rounded(&Datum::Numeric(numeric::parse(text).unwrap()), CENTS, SessionZone::UTC);
    assert_eq!(["1.500", "1.501", "1e1"].map(rounds), [false, true, false]);
}
