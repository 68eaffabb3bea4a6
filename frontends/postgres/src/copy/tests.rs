use super::*;
use crate::error::Result;
use crate::syntax::{Command, parse};
use bytes::{BufMut, BytesMut};

fn format(options: &str) -> Format {
    let Command::CopyFrom(copy) = parse(&format!("copy t from stdin {options}")).unwrap() else { unreachable!() };
    copy.format
}

fn read_in_chunks(format: &Format, input: &[u8], size: usize) -> Result<Vec<Fields>> {
    let (columns, mut rows) = (["a".to_owned(), "b".to_owned()], Vec::new());
    let mut reader = Reader::new(format, &columns);
    for chunk in input.chunks(size).chain([&[][..]]) {
        reader.push(chunk)?;
        while let Some(row) = reader.next_row(chunk.is_empty())? {
            rows.push(row);
        }
    }
    Ok(rows)
}

/// Rows as `a|b;c|d`, or the error. Every size of chunks must give the same.
fn read(format: &Format, input: &[u8]) -> String {
    let whole = read_in_chunks(format, input, input.len());
    (1..input.len()).for_each(|size| assert_eq!(read_in_chunks(format, input, size), whole, "{input:?} in chunks of {size}"));
    let field = |field: Option<Vec<u8>>| field.map_or("NULL".into(), |bytes| String::from_utf8(bytes).unwrap());
    let line = |row: Fields| Vec::from_iter(row.into_iter().map(field)).join("|");
    whole.map_or_else(|error| error.message, |rows| Vec::from_iter(rows.into_iter().map(line)).join(";"))
}

#[test]
fn text_and_csv_give_their_fields_or_name_the_mistake() {
    for (options, input, expected) in [
        ("", "1\t\\N\n\\\\N\t\n", "1|NULL;\\N|"),
        ("", "\\x41\\101\\t\té\r\n2\t3", "AA\t|é;2|3"),
        ("", "1\t2\n\\.\n", "1|2"),
        ("csv", ",\"\"\n\"a,\"\"\n\",b\n", "NULL|;a,\"\n|b"),
        ("(format csv, force_not_null (a), force_null (b))", ",\"\"\n", "|NULL"),
        ("with delimiter as ';' null as '-' csv escape '\\'", "-;\"\\\"\"\r", "NULL|\""),
        ("", "1\t2\t3\n", "extra data after last expected column"),
        ("", "\\.\n1\t2\n", "data follows the end-of-data marker"),
        ("csv", "1,\"2\n", "unterminated CSV quoted field"),
        ("csv", "1,2\n3,4\r5\n", "carriage return found in data, but the first line ends differently: quote the field"),
    ] {
        assert_eq!(read(&format(options), input.as_bytes()), expected, "{input:?}");
    }
}

#[test]
fn written_fields_are_read_back() {
    let pieces = ["", "\\", "N", ".", "\"", ",", "\t", "\n", "\r", "é"];
    for format in ["", "csv", "csv escape '\\'", "csv null 'N'", "delimiter ','"].map(format) {
        for value in pieces.iter().flat_map(|first| pieces.map(|second| format!("{first}{second}"))) {
            let mut line = BytesMut::new();
            for end in [format.delimiter, b'\n'] {
                let start = line.len();
                line.put_slice(value.as_bytes());
                format.quote_field(Some("a"), &mut line, start);
                line.put_u8(end);
            }
            assert_eq!(read(&format, &line), format!("{value}|{value}"), "{format:?}");
        }
    }
}

#[test]
fn binary_rows_must_be_whole() {
    let (format, row) = (format("binary"), b"\0\x02\0\0\0\x02hi\xff\xff\xff\xff");
    assert_eq!(read(&format, &[BINARY_HEADER, row, row, BINARY_TRAILER].concat()), "hi|NULL;hi|NULL");
    (1..row.len()).for_each(|cut| assert_eq!(read(&format, &[BINARY_HEADER, &row[..cut]].concat()), "unexpected end of COPY data"));
    assert_eq!(read(&format, &row.repeat(2)), "COPY file signature not recognized");
}
