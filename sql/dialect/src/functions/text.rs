//! Functions on text, bytes, UUIDs and lists that DataFusion lacks or defines differently.

use super::document::excerpt;
use super::json::{cast_elements, cast_result};
use super::row_function::Param::{Any, AsText, Int, Text, Texts};
use super::row_function::{Out, Returns, Row, RowFunction, function, is_binary, is_list};
use super::values::{list_at, text_list, text_of};
use crate::error::{into_datafusion, sql_err, sql_error};
use common::Reason;
use datafusion::arrow::array::Array;
use datafusion::common::{Result, ScalarValue};
use std::iter::Peekable;
use std::str::Chars;

/// The largest field width of `format`.
const MAX_WIDTH: usize = 1 << 16;

/// The keywords that PostgreSQL quotes in identifiers.
const KEYWORDS: &str = "\
    all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case cast char character \
    check coalesce collate collation column concurrently constraint create cross current_catalog current_date current_role \
    current_schema current_time current_timestamp current_user dec decimal default deferrable desc distinct do else end except exists \
    extract false fetch float for foreign freeze from full grant greatest group grouping having ilike in initially inner inout int \
    integer intersect interval into is isnull join lateral leading least left like limit localtime localtimestamp national natural \
    nchar none normalize not notnull null nullif numeric offset on only or order out outer overlaps overlay placing position \
    precision primary real references returning right row select session_user setof similar smallint some substring symmetric table \
    tablesample then time timestamp to trailing treat trim true union unique user using values varchar variadic verbose when where \
    window with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable";

pub(super) fn functions() -> Vec<RowFunction> {
    vec![
        function("uuid_in", &[Text, Any], Returns::Uuid, |row| cast_result(row, uuid(row.text(0)).map(Out::text))).requiring(1),
        function("uuid_list_in", &[Texts, Any], Returns::Texts, |row| cast_elements(row, uuid)).requiring(1),
        function("as_uuid", &[Text], Returns::Uuid, |row| Ok(Out::text(row.text(0)))),
        function("bytea_in", &[Text], Returns::Bytes, |row| match bytea(row.text(0)) {
            Some(bytes) => Ok(Out::Bytes(bytes)),
            None => {
                let reason = if row.text(0).starts_with(r"\x") { Reason::InvalidParameterValue } else { Reason::InvalidTextRepresentation };
                let message = format!(r"invalid input syntax for type bytea: '{}': write \x and pairs of hex digits", excerpt(row.text(0)));
                Err(into_datafusion(reason.error(message)))
            }
        }),
        function("array_in", &[Texts], Returns::Texts, |row| text_list(row, 0).map(Out::Texts)),
        function("numeric_out", &[Text, Int], Returns::Text, |row| Ok(Out::text(numeric_text(row.text(0), row.int(1).unwrap_or(0) as u8)))),
        function("text_out", &[Any], Returns::Text, |row| {
            let (array, at) = row.cell(0);
            Ok(text_of(array, at)?.map_or(Out::Null, Out::text))
        }),
        function("convert_to", &[Text, Text], Returns::Bytes, |row| utf8(row).map(|()| Out::Bytes(row.text(0).as_bytes().to_vec()))),
        function("convert_from", &[Any, Text], Returns::Text, |row| {
            utf8(row)?;
            let text = String::from_utf8(bytes(row)?)
                .map_err(|e| sql_error!(CharacterNotInRepertoire, "convert_from: {e}: write encode(x, 'hex')"))?;
            Ok(Out::text(text))
        }),
        function("value_length", &[Any], Returns::Int, length),
        function("num_nulls", &[Any], Returns::Int, |row| Ok(Out::count(nulls(row)))).variadic().requiring(1).called_on_null(),
        function("num_nonnulls", &[Any], Returns::Int, |row| Ok(Out::count(row.count() - nulls(row))))
            .variadic()
            .requiring(1)
            .called_on_null(),
        function("get_byte", &[Any, Int], Returns::Int, |row| get_bits(row, 8)),
        function("get_bit", &[Any, Int], Returns::Int, |row| get_bits(row, 1)),
        function("set_byte", &[Any, Int, Int], Returns::Bytes, |row| set_bits(row, 8)),
        function("set_bit", &[Any, Int, Int], Returns::Bytes, |row| set_bits(row, 1)),
        function("unistr", &[Text], Returns::Text, |row| {
            let invalid = || sql_error!(SyntaxError, r"invalid Unicode escape in '{}': write \XXXX or \+XXXXXX", excerpt(row.text(0)));
            unescape_unicode(row.text(0)).map(Out::text).ok_or_else(invalid)
        }),
        function("escaped_bytes", &[Any], Returns::Text, |row| {
            let escaped = |byte: u8| match byte {
                b'\\' => r"\\".to_owned(),
                0 | 0x80.. => format!("\\{byte:03o}"),
                _ => char::from(byte).to_string(),
            };
            Ok(Out::text(bytes(row)?.into_iter().map(escaped).collect::<String>()))
        }),
        function("at_least", &[Int, Int], Returns::Int, |row| Ok(row.int(0).max(row.int(1)).map_or(Out::Null, Out::Int))),
        function("fill_length", &[Int], Returns::Int, |row| match row.int(0) {
            Some(length @ 0..) => Ok(Out::Int(length)),
            _ => sql_err!(NullValueNotAllowed, "the length in array_fill is null or negative: write greatest(length, 0)"),
        })
        .called_on_null(),
        function("format", &[Text, AsText], Returns::Text, format_row).variadic().requiring(1).called_on_null(),
        function("quote_ident", &[Text], Returns::Text, |row| Ok(Out::text(identifier(row.text(0))))),
        function("quote_literal", &[AsText], Returns::Text, |row| Ok(Out::text(literal(row.optional_text(0))))),
        function("quote_nullable", &[AsText], Returns::Text, |row| Ok(Out::text(literal(row.optional_text(0))))).called_on_null(),
        function("string_split", &[Text, Text], Returns::Texts, |row| {
            let (text, separator) = (row.text(0), row.text(1));
            Ok(Out::Texts(if separator.is_empty() && !text.is_empty() {
                text.chars().map(|c| Some(c.to_string())).collect()
            } else {
                text.splitn(text.len() + 1, separator).map(|part| Some(part.to_owned())).collect()
            }))
        }),
        function("array_to_string", &[Any, Text, Text], Returns::Text, |row| {
            let mut parts = Vec::new();
            let (array, at) = row.cell(0);
            if row.is_null(0) || row.is_null(1) {
                return Ok(Out::Null);
            }
            if !is_list(array.data_type()) {
                return sql_err!(UndefinedFunction, "array_to_string takes a list, not {}", array.data_type());
            }
            flatten(array, at, row.optional_text(2), &mut parts)?;
            Ok(Out::text(parts.join(row.text(1))))
        })
        .requiring(2)
        .called_on_null(),
    ]
}

/// The bytes, and the byte and the shift of the indexed field of `width` bits. Bits count from the low end of each byte.
fn bit_field(row: &Row<'_>, width: usize) -> Result<(Vec<u8>, usize, usize)> {
    let (bytes, index) = (bytes(row)?, row.int(1).unwrap_or_default());
    match usize::try_from(index).ok().and_then(|index| index.checked_mul(width)).filter(|bit| bit / 8 < bytes.len()) {
        Some(bit) => Ok((bytes, bit / 8, bit % 8)),
        None => sql_err!(ArraySubscriptError, "index {index} is outside the {} bytes: count from 0", bytes.len()),
    }
}

fn get_bits<'a>(row: &Row<'a>, width: usize) -> Result<Out<'a>> {
    let (bytes, at, shift) = bit_field(row, width)?;
    Ok(Out::Int(i64::from(bytes[at] >> shift) & ((1 << width) - 1)))
}

fn set_bits<'a>(row: &Row<'a>, width: usize) -> Result<Out<'a>> {
    let ((mut bytes, at, shift), value) = (bit_field(row, width)?, row.int(2).unwrap_or_default());
    if width == 1 && !matches!(value, 0 | 1) {
        return sql_err!(InvalidParameterValue, "set_bit takes 0 or 1, not {value}");
    }
    let mask = (u8::MAX >> (8 - width)) << shift;
    bytes[at] = (bytes[at] & !mask) | ((value as u8) << shift);
    Ok(Out::Bytes(bytes))
}

/// Replaces `\XXXX`, `\+XXXXXX`, `\uXXXX`, `\UXXXXXXXX` and `\\`. Two escapes may form a surrogate pair.
fn unescape_unicode(mut text: &str) -> Option<String> {
    let mut units = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        units.extend(plain.encode_utf16());
        let (digits, length) = match escape.bytes().next()? {
            b'\\' => ("5c", 1),
            b'u' => (escape.get(1..5)?, 5),
            b'+' => (escape.get(1..7)?, 7),
            b'U' => (escape.get(1..9)?, 9),
            _ => (escape.get(..4)?, 4),
        };
        let code = digits.chars().try_fold(0, |code, digit| Some(code * 16 + digit.to_digit(16)?)).filter(|code| *code != 0)?;
        match u16::try_from(code) {
            Ok(unit) => units.push(unit),
            Err(_) => units.extend_from_slice(char::from_u32(code)?.encode_utf16(&mut [0; 2])),
        }
        text = &escape[length..];
    }
    Some(String::from_utf16(&units).ok()? + text)
}

fn nulls(row: &Row<'_>) -> usize {
    (0..row.count()).filter(|arg| row.is_null(*arg)).count()
}

/// A UUID in its canonical form. The input may have braces, capitals, and a hyphen after any group of four digits.
pub(super) fn uuid(text: &str) -> Result<String> {
    let invalid = || sql_error!(InvalidTextRepresentation, "invalid input syntax for type uuid: '{}': write 32 hex digits", excerpt(text));
    common::value::uuid::canonical(text).ok_or_else(invalid)
}

/// Parses the hex format or the escape format of `bytea`.
fn bytea(text: &str) -> Option<Vec<u8>> {
    let byte = |digits: &[u8], radix: u32| -> Option<u8> {
        u8::try_from(digits.iter().try_fold(0u32, |value, digit| Some(value * radix + char::from(*digit).to_digit(radix)?))?).ok()
    };
    if let Some(hex) = text.strip_prefix("\\x") {
        let digits: Vec<u8> = hex.bytes().filter(|digit| !digit.is_ascii_whitespace()).collect();
        return digits.chunks(2).map(|pair| byte(pair.get(..2)?, 16)).collect();
    }
    let (mut out, mut rest) = (Vec::new(), text.as_bytes());
    loop {
        let (value, length) = match rest {
            [] => return Some(out),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', ..] => (byte(rest.get(1..4)?, 8)?, 4),
            [other, ..] => (*other, 1),
        };
        out.push(value);
        rest = &rest[length..];
    }
}

fn utf8(row: &Row<'_>) -> Result<()> {
    if row.text(1).replace('-', "").eq_ignore_ascii_case("utf8") {
        return Ok(());
    }
    sql_err!(InvalidParameterValue, "unsupported encoding '{}': write 'UTF8'", row.text(1))
}

fn bytes(row: &Row<'_>) -> Result<Vec<u8>> {
    let (array, at) = row.cell(0);
    match ScalarValue::try_from_array(array, at)? {
        ScalarValue::Binary(bytes) | ScalarValue::LargeBinary(bytes) | ScalarValue::BinaryView(bytes) => Ok(bytes.unwrap_or_default()),
        other => sql_err!(UndefinedFunction, "expected bytes, found {}: add a cast", other.data_type()),
    }
}

/// The number of characters, bytes or elements.
fn length<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let (array, at) = row.cell(0);
    match (row.optional_text(0), list_at(array, at)) {
        (Some(text), _) => Ok(Out::count(text.chars().count())),
        (_, Some((items, _))) => Ok(Out::count(items.len())),
        _ if is_binary(array.data_type()) => Ok(Out::count(bytes(row)?.len())),
        _ => sql_err!(UndefinedFunction, "len takes text, bytes or a list, not {}: add a cast", array.data_type()),
    }
}

fn flatten(array: &dyn Array, at: usize, null: Option<&str>, parts: &mut Vec<String>) -> Result<()> {
    match list_at(array, at) {
        Some((items, _)) => (0..items.len()).try_for_each(|item| flatten(items.as_ref(), item, null, parts))?,
        None => parts.extend(text_of(array, at)?.or_else(|| null.map(str::to_owned))),
    }
    Ok(())
}

fn identifier(name: &str) -> String {
    let plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && name.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'_')
        && !KEYWORDS.split(' ').any(|word| word == name);
    if plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

fn literal(text: Option<&str>) -> String {
    let Some(text) = text else { return "NULL".to_owned() };
    format!("{}'{}'", if text.contains('\\') { "E" } else { "" }, text.replace('\'', "''").replace('\\', "\\\\"))
}

fn number(chars: &mut Peekable<Chars<'_>>) -> Option<usize> {
    let digits: String = std::iter::from_fn(|| chars.next_if(char::is_ascii_digit)).collect();
    (!digits.is_empty()).then(|| digits.parse().unwrap_or(usize::MAX))
}

/// PostgreSQL's `format`, with specifiers of the form `%[position$][-][width]type`.
fn format_row<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let Some(template) = row.optional_text(0) else { return Ok(Out::Null) };
    let (mut out, mut chars, mut arg) = (String::new(), template.chars().peekable(), 0);
    while let Some(c) = chars.next() {
        if c != '%' || chars.next_if_eq(&'%').is_some() {
            out.push(c);
            continue;
        }
        let mut width = number(&mut chars);
        let position = if chars.next_if_eq(&'$').is_some() { Some(width.take().unwrap_or(0)) } else { None };
        let left = chars.next_if_eq(&'-').is_some();
        let width = width.or_else(|| number(&mut chars)).unwrap_or(0);
        arg = position.unwrap_or(arg + 1);
        if arg == 0 || arg >= row.count() {
            return sql_err!(InvalidParameterValue, "too few arguments for format('{}'): argument {arg} is missing", excerpt(template));
        }
        let text = match (chars.next(), row.optional_text(arg)) {
            (Some('s'), value) => value.unwrap_or_default().to_owned(),
            (Some('L'), value) => literal(value),
            (Some('I'), Some(name)) => identifier(name),
            (Some('I'), None) => return sql_err!(NullValueNotAllowed, "format cannot write null as an identifier: use coalesce"),
            _ => {
                return sql_err!(InvalidParameterValue, "unsupported specifier in format('{}'): write %s, %I, %L or %%", excerpt(template));
            }
        };
        if width > MAX_WIDTH {
            return sql_err!(ProgramLimitExceeded, "a width in format is more than {MAX_WIDTH}: use lpad or rpad");
        }
        let padding = " ".repeat(width.saturating_sub(text.chars().count()));
        out.extend(if left { [text, padding] } else { [padding, text] });
    }
    Ok(Out::text(out))
}

/// The text of a decimal without the final zeros after its first `scale` fractional digits.
#[must_use]
pub fn numeric_text(text: &str, scale: u8) -> &str {
    let Some(point) = text.find('.') else { return text };
    text.get(..text.trim_end_matches('0').len().max(point + 1 + usize::from(scale))).unwrap_or(text).trim_end_matches('.')
}
