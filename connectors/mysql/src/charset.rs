//! Character sets: a column's stored bytes go in, and UTF-8 comes out.
//!
//! The server's legacy character sets differ from the standards of the same names, so their conversion tables are read from the server.

use crate::connect::{Session, identifier, literal};
use connector_api::Result;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) enum Charset {
    Utf8,
    Utf16(&'static encoding_rs::Encoding),
    Utf32,
    Legacy(Arc<CodeTable>),
}

impl Charset {
    /// `None` if the bytes have no Unicode equivalent.
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> Option<Cow<'a, str>> {
        match self {
            Self::Utf16(encoding) => encoding.decode_without_bom_handling_and_without_replacement(bytes),
            Self::Utf32 => bytes.chunks(4).map(|unit| char::from_u32(u32::from_be_bytes(unit.try_into().ok()?))).collect(),
            Self::Legacy(table) if !(table.extends_ascii && bytes.is_ascii()) => table.decode(bytes).map(Cow::Owned),
            Self::Utf8 | Self::Legacy(_) => str::from_utf8(bytes).ok().map(Cow::Borrowed),
        }
    }
}

/// The character sets of some columns, by name.
pub(crate) struct Charsets(HashMap<String, Charset>);

impl Charsets {
    pub async fn load(session: &mut Session, names: Vec<&str>) -> Result<Self> {
        let mut loaded = HashMap::new();
        for name in names {
            let charset = match name {
                _ if loaded.contains_key(name) => continue,
                "" | "binary" | "utf8" | "utf8mb3" | "utf8mb4" => Charset::Utf8,
                "ucs2" | "utf16" => Charset::Utf16(encoding_rs::UTF_16BE),
                "utf16le" => Charset::Utf16(encoding_rs::UTF_16LE),
                "utf32" => Charset::Utf32,
                _ => Charset::Legacy(Arc::new(CodeTable::load(session, name).await?)),
            };
            loaded.insert(name.to_owned(), charset);
        }
        Ok(Self(loaded))
    }

    pub fn get(&self, name: &str) -> Charset {
        self.0.get(name).cloned().unwrap_or(Charset::Utf8)
    }
}

pub(crate) struct CodeTable {
    /// The character of each code, whose bytes are read as a big-endian number.
    characters: foldhash::HashMap<u32, char>,
    extends_ascii: bool,
    is_gb18030: bool,
}

impl CodeTable {
    async fn load(session: &mut Session, name: &str) -> Result<Self> {
        let width = format!("select maxlen from information_schema.character_sets where character_set_name = {}", literal(name));
        let [width] = session.row(&width).await?;
        let mut codes = vec!["select n as code from octets"];
        if width != "1" {
            codes.push("select a.n * 256 + b.n from octets a, octets b where a.n > 128 and b.n >= 64");
        }
        if width == "3" {
            // The three-byte codes of EUC-JP start with 0x8F.
            codes.push("select 143 * 65536 + a.n * 256 + b.n from octets a, octets b where a.n > 160 and b.n > 160");
        }
        let digits = (0..16).map(|digit| format!("select {digit}")).collect::<Vec<_>>().join(" union all ");
        let sql = format!(
            "with digits (n) as ({digits}), octets (n) as (select a.n * 16 + b.n from digits a, digits b)
             select code, hex(convert(convert(char(code) using {}) using utf32)) as unicode from ({}) as codes
             having length(unicode) = 8 and (unicode <> '0000003F' or code = 63)",
            identifier(name),
            codes.join(" union all ")
        );
        let entry = |[code, unicode]: [String; 2]| code.parse().ok().zip(char::from_u32(u32::from_str_radix(&unicode, 16).ok()?));
        let characters: foldhash::HashMap<u32, char> = session.rows(&sql).await?.into_iter().filter_map(entry).collect();
        let extends_ascii = (0..128).all(|code| characters.get(&code).copied() == char::from_u32(code));
        Ok(Self { characters, extends_ascii, is_gb18030: name == "gb18030" })
    }

    fn decode(&self, mut bytes: &[u8]) -> Option<String> {
        let mut text = String::with_capacity(bytes.len());
        while !bytes.is_empty() {
            text.push(self.take_character(&mut bytes)?);
        }
        Some(text)
    }

    fn take_character(&self, bytes: &mut &[u8]) -> Option<char> {
        // GB 18030 has over a million four-byte codes, which follow a formula.
        if self.is_gb18030 && matches!(bytes, [0x81..=0xFE, b'0'..=b'9', ..]) {
            return encoding_rs::GB18030.decode_without_bom_handling_and_without_replacement(bytes.split_off(..4)?)?.chars().next();
        }
        let mut code = 0;
        (0..3).find_map(|_| {
            code = (code << 8) | u32::from(*bytes.split_off_first()?);
            self.characters.get(&code).copied()
        })
    }
}
