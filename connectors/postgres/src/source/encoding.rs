//! Text encodings. If PostgreSQL cannot convert one value to UTF-8, it ends the whole stream. Stele therefore converts the encodings
//! that have such values itself, as far as it can.

use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Encoding {
    /// UTF-8, or an encoding that the server converts.
    Converted,
    /// `SQL_ASCII`, which stores any bytes. They are read as UTF-8.
    Unchecked,
    /// A single-byte encoding with bytes for which the server has no character.
    Legacy(&'static encoding_rs::Encoding),
}

impl Encoding {
    /// Without the server's conversion, commands must be ASCII.
    pub fn of(server_encoding: &str, has_ascii_commands: bool) -> Self {
        let label = match server_encoding {
            "SQL_ASCII" => return Self::Unchecked,
            "LATIN3" => "iso-8859-3".to_owned(),
            "ISO_8859_6" | "ISO_8859_7" | "ISO_8859_8" => server_encoding.replace('_', "-"),
            other => other.strip_prefix("WIN").map(|number| format!("windows-{number}")).unwrap_or_default(),
        };
        encoding_rs::Encoding::for_label(label.as_bytes()).filter(|_| has_ascii_commands).map_or(Self::Converted, Self::Legacy)
    }

    /// What to ask the server for. `SQL_ASCII` turns its conversion off.
    pub fn wire_name(self) -> &'static str {
        if self == Self::Converted { "UTF8" } else { "SQL_ASCII" }
    }

    /// `None` if the bytes are not text.
    #[inline]
    pub fn decode(self, bytes: &[u8]) -> Option<Cow<'_, str>> {
        match self {
            Self::Converted | Self::Unchecked => str::from_utf8(bytes).ok().map(Cow::Borrowed),
            Self::Legacy(encoding) => encoding.decode_without_bom_handling_and_without_replacement(bytes),
        }
    }

    /// For names, which no row is lost over.
    pub fn lossy(self, bytes: &[u8]) -> Cow<'_, str> {
        match self {
            Self::Converted | Self::Unchecked => String::from_utf8_lossy(bytes),
            Self::Legacy(encoding) => encoding.decode_without_bom_handling(bytes).0,
        }
    }
}
