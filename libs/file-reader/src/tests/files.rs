//! Text formats, compression and encodings.

use super::support::{check, drain, fits, load, options, table};
use crate::{Input, Next, Numbering, ReadOptions, Reader, Source, error_position};
use common::schema::TableSpec;
use serde_json::json;
use std::io::{self, Read, Write};

const ANN: &str = r#"2 {"id":1,"name":"Ann"}"#;

fn people() -> TableSpec {
    table(json!({"name": "string"}))
}

fn open(text: &'static str, spec: &TableSpec, numbering: Option<Numbering>) -> common::Result<Reader> {
    Reader::new(Source::open(Input::bytes("f", text), &ReadOptions::default())?, spec, numbering)
}

#[test]
fn csv_dialects_are_detected() {
    check(
        &people(),
        &[
            ("id,name\n1,Ann", "{}", &[ANN]),
            ("\u{feff}id;name\r\n1;Ann\r\n", "{}", &[ANN]),
            ("id\tname\r1\tAnn\r", "{}", &[ANN]),
            ("id|name\n1|Ann\n", "{}", &[ANN]),
            ("id:name\n1:Ann\n", r#"{"separator": ":"}"#, &[ANN]),
            ("id:name\n1:Ann\n", "{}", &["fatal: 'f': line 1: the header has no 'id'…--separator"]),
            ("sep=:\nid:name\n1:Ann\n", "{}", &[r#"3 {"id":1,"name":"Ann"}"#]),
            ("id;name\n1;A, B, C\n", "{}", &[r#"2 {"id":1,"name":"A, B, C"}"#]),
            (" ID ,Na me\n1,Ann\n", "{}", &[ANN, "warning: …'Na me' as 'name'"]),
            ("id,Name,name\n1,x,Ann\n", "{}", &[r#"2 {"id":1,"Name":"x","name":"Ann"}"#]),
            ("id, name\n1, \"Ann\"\n", "{}", &[ANN, "warning: the space after…"]),
            ("Report,\n,\nid,name\n1,Ann\n", "{}", &[r#"4 {"id":1,"name":"Ann"}"#, "warning: the header is on line 3…--skip"]),
            ("a \"b\nid,name\n1,Ann\n", r#"{"skip": 1}"#, &[r#"3 {"id":1,"name":"Ann"}"#]),
            ("id,name,,\n1,Ann,,\n,,,\n\n  \n", "{}", &[ANN, "warning: line 3: …skipped"]),
            ("id,name\n1,Ann,\n", "{}", &[ANN]),
            ("1,Ann\n", r#"{"header": ["id", "name"]}"#, &[r#"1 {"id":1,"name":"Ann"}"#]),
            (
                "id\tname\n1\ta\\tb\n2\t\\N\n3\t\n\\.\n",
                "{}",
                &[r#"2 {"id":1,"name":"a\tb"}"#, r#"3 {"id":2}"#, r#"4 {"id":3,"name":""}"#, "warning: …COPY"],
            ),
            ("id,x,y\n1,007,-1.5e3\n", "{}", &[r#"2 {"id":1,"x":"007","y":-1.5e3}"#]),
            ("id,name\n", "{}", &[]),
            ("", "{}", &[]),
        ],
    );
}

#[test]
fn malformed_csv_is_never_read_silently() {
    check(
        &people(),
        &[
            ("id,name\n1,Ann\n2,\"12 inch\n3,Cy\n", "{}", &[ANN, "fatal: 'f': line 3: …quote that is never closed"]),
            ("id,name\n1,Ann\n2,\"12 inch\n3,\"Cy\"\n", "{}", &[ANN, "fatal: 'f': line 3: …not closed before line 4"]),
            ("id,name\n1,\"12\n2,5\"\n", "{}", &["2 {…", "warning: line 2: …quote is left open"]),
            (
                "id,name\n1,\"a\"b\n2,5\" x\n",
                "{}",
                &["2 bad: column 'name': text follows the closing quote…", r#"3 {"id":2,"name":"5\" x"}"#],
            ),
            ("id,name\n1,\"say \\\"hi\\\" now\"\n", "{}", &[r#"2 {"id":1,"name":"say \"hi\" now"}"#, "warning: …--escape"]),
            ("id,name\r\n3,\"x\r\ny\"\r\n4\r\n5,z\r\n", "{}", &["2 {…", "4 bad: 1 fields where the header has 2", "5 {…"]),
            ("id,name\n1,Ann\n2,a,\n3,b\n", "{}", &[ANN, "3 bad: 3 fields where the header has 2", "4 {…"]),
            ("id,name,name\n", "{}", &["fatal: …'name' twice"]),
            ("id,Name,NAME\n", "{}", &["fatal: …'name' twice"]),
        ],
    );
}

#[test]
fn quoted_text_is_not_null_unless_every_field_is_quoted() {
    let rows: &[&str] = &[r#"2 {"id":1,"name":""}"#, r#"3 {"id":2}"#, r#"4 {"id":3,"name":"NA"}"#, r#"5 {"id":4}"#];
    check(
        &people(),
        &[
            ("id,name\n1,\"\"\n2,\n3,\"NA\"\n4,NA\n", r#"{"nulls": ["NA"]}"#, rows),
            ("id,name\n1,NA\n", "{}", &[r#"2 {"id":1,"name":"NA"}"#, "warning: …--null NA"]),
            ("\"id\",\"name\"\n\"1\",\"\"\n", "{}", &[r#"2 {"id":1}"#, "warning: …--quoted-nulls false"]),
            ("\"id\",\"name\"\n\"1\",\"\"\n", r#"{"quoted_nulls": false}"#, &[r#"2 {"id":1,"name":""}"#]),
        ],
    );
}

#[test]
fn json_layouts_are_detected() {
    let (one, two) = (r#"1 {"id":1}"#, r#"2 {"id":2}"#);
    let result =
        r#"{"columns":[{"name":"id","type":"int64"},{"name":"name","type":"string"}],"rows":[[1,"Ann"],[2,null]],"elapsed_ms":1.5}"#;
    check(
        &people(),
        &[
            ("{\"id\":1}\r\n\n  {\"id\": 2 }", "{}", &[one, r#"3   {"id": 2 }"#]),
            ("{\"id\":\n{\"id\":2}\n[1]\n", "{}", &["1 bad: not a JSON object…", two, "3 bad: not a JSON object…"]),
            ("[{\"id\":1},\n{\"id\":2}]", "{}", &[one, two]),
            ("{\"id\":1}\r{\"id\":2}\r", "{}", &[one, two]),
            ("{\n\"id\":1\n}\n{\n\"id\":2}", "{}", &[one, r#"4 {"id":2}"#]),
            ("[{\"id\":1},\n{\"id\":2}", "{}", &[one, two, "fatal: …truncated"]),
            ("[{\"id\":1},{\"id\"", "{}", &[one, "fatal: …truncated"]),
            (result, "{}", &[r#"1 {"id":1,"name":"Ann"}"#, r#"1 {"id":2}"#]),
            (r#"{"id":1,"x":"\ud83d \ud83d\ude00"}"#, "{}", &[r#"1 {"id":1,"x":"\ufffd \ud83d\ude00"}"#, "warning: …surrogate"]),
            (r#"{"id":1,"Name":"x"}"#, "{}", &[r#"1 {"id":1,"Name":"x"}"#, "warning: …from: {name: Name}"]),
        ],
    );
}

#[test]
fn exported_attributes_load_as_attributes() {
    check(
        &people(),
        &[
            (r#"{"id":1,"name":null,"attrs":{"x":1}}"#, "{}", &[r#"1 {"id":1,"name":null,"x":1}"#, "warning: …'attrs'"]),
            ("id,name,attrs\n1,Ann,{}\n2,,\"{\"\"x\"\":1}\"\n", "{}", &[ANN, r#"3 {"id":2,"x":1}"#, "warning: …'attrs'"]),
            (r#"{"id":1,"attrs":{"x":1}}"#, "{}", &[r#"1 {"id":1,"attrs":{"x":1}}"#]),
        ],
    );
}

#[test]
fn compressed_members_are_concatenated_and_truncation_is_fatal() {
    let gzip = |text: &[u8]| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    };
    let bzip2 = |text: &[u8]| {
        let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    };
    let zstd = |text: &[u8]| zstd::encode_all(text, 1).unwrap();
    type Compress = fn(&[u8]) -> Vec<u8>;
    let codecs: [(&str, Compress); 3] = [("gzip", gzip), ("bzip2", bzip2), ("zstd", zstd)];
    for (name, compress) in codecs {
        let bytes = [compress(b"id,name\n1,"), compress(b"Ann\n")].concat();
        assert_eq!(load("f", &bytes, &people(), &options("{}")), [ANN], "{name}");
        let cut = load("f", &bytes[..bytes.len() - 3], &people(), &options("{}"));
        assert!(cut.last().unwrap().contains(&format!("the {name} data is truncated")), "{cut:?}");
    }
}

#[test]
fn encodings_are_detected_or_given() {
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let zoe = r#"2 {"id":1,"name":"Zoë"}"#;
    for (bytes, given, expected) in [
        (utf16("\u{feff}id,name\r\n1,Zoë\r\n", u16::to_le_bytes), "{}", zoe),
        (utf16("id,name\n1,Zoë", u16::to_le_bytes), "{}", zoe),
        (utf16("id,name\n1,Zoë", u16::to_be_bytes), "{}", zoe),
        (b"id,name\n1,Zo\xEB\n".to_vec(), r#"{"encoding": "latin-1"}"#, zoe),
        (b"id,name\n1,Zo\xEB\n".to_vec(), "{}", "2 bad: column 'name': not UTF-8…--encoding"),
        (b"{\"id\":\"\xEB\"}\n".to_vec(), "{}", "1 bad: not UTF-8…--encoding"),
        (b"id\n".to_vec(), r#"{"encoding": "klingon"}"#, "fatal: …'klingon' is unknown"),
        (b"PK\x03\x04".to_vec(), "{}", "fatal: …ZIP…Excel"),
    ] {
        let found = load("f", bytes, &people(), &options(given));
        assert!(fits(&found, &[expected]), "{found:?}");
    }
}

#[test]
fn rows_are_numbered_and_keep_their_original_text() {
    let spec = table(json!({"name": "string", "n": "float64"}));
    let numbering = || Some(Numbering { column: "id".into(), first: 7 });
    let found = drain(open("{\"name\":\"a\"}\n[1]\n { }\n", &spec, numbering()));
    assert!(fits(&found, &[r#"1 {"id":7,"name":"a"}"#, "2 bad: …", r#"3  {"id":9 }"#]), "{found:?}");
    // The first row makes the reader look ahead.
    let mut reader = open("name;n\r\n\"a\";1.234\r\nb;2,5\r\n", &spec, numbering()).unwrap();
    let mut row = Vec::new();
    assert_eq!(reader.read(&mut row).unwrap(), Next::Row(2));
    assert_eq!(row, br#"{"id":7,"name":"a","n":1234}"#);
    assert_eq!(reader.original(), b"\"a\";1.234");
    assert_eq!((reader.header(), reader.next_number()), (Some(b"name;n".as_slice()), 8));
    let wrong = open("n\n", &spec, Some(Numbering { column: "n".into(), first: 1 })).err().unwrap();
    assert!(wrong.message.contains("int64"), "{wrong}");
}

#[test]
fn an_endless_record_is_fatal() {
    let input = Input::stream("f", b"id,name\n1,".chain(io::repeat(b',')));
    let mut reader = Reader::new(Source::open(input, &options(r#"{"separator": ","}"#)).unwrap(), &people(), None).unwrap();
    let error = reader.read(&mut Vec::new()).unwrap_err();
    assert_eq!(error_position(&error, "f"), (2, "the record has more than 100000 fields: write one record per line"));
}
