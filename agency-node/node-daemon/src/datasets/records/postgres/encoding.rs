//! The text encodings of PostgreSQL databases, and which side converts each to UTF-8.
//!
//! The server aborts a statement at the first cell that it cannot convert, so one row would decide whether the node
//! answers. Where a conversion can fail, the node therefore asks for the stored bytes and decodes each cell on its own.

use std::borrow::Cow;

use encoding_rs::Encoding;

/// The encodings in which the server can convert every stored text.
const INFALLIBLE: [&str; 15] = [
    "UTF8",
    "LATIN1",
    "LATIN2",
    "LATIN4",
    "LATIN5",
    "LATIN6",
    "LATIN7",
    "LATIN8",
    "LATIN9",
    "LATIN10",
    "ISO_8859_5",
    "KOI8R",
    "KOI8U",
    "WIN866",
    "WIN1256",
];

/// How a database's texts become UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conversion {
    /// The server converts every text.
    Server,
    /// The server converts, and fails on some texts. The node cannot decode this encoding.
    FallibleServer,
    /// The database declares no encoding (`SQL_ASCII`). Cells are read like those of a CSV file: as UTF-8 if they are.
    Unconverted,
    /// The node decodes each cell, and replaces invalid bytes with U+FFFD.
    Node(&'static Encoding),
}

impl Conversion {
    /// Returns the conversion for a value of the setting `server_encoding`.
    pub(super) fn from_name(name: &str) -> Self {
        let label = match name {
            "SQL_ASCII" => return Self::Unconverted,
            _ if INFALLIBLE.contains(&name) => return Self::Server,
            "EUC_CN" => "gb2312".to_owned(),
            _ => name.replace("WIN", "windows-").replace('_', "-"),
        };
        Encoding::for_label(label.as_bytes()).map_or(Self::FallibleServer, Self::Node)
    }

    /// Returns whether the node asks for the stored bytes.
    pub(super) fn needs_stored_bytes(self) -> bool {
        matches!(self, Self::Unconverted | Self::Node(_))
    }

    /// Converts a cell as the server sent it.
    pub(super) fn decode(self, cell: &[u8]) -> Cow<'_, [u8]> {
        match self {
            Self::Node(encoding) if !cell.is_ascii() => {
                Cow::Owned(encoding.decode_without_bom_handling(cell).0.into_owned().into_bytes())
            }
            _ => Cow::Borrowed(cell),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_decodes_all_but_three_of_the_encodings_whose_conversion_can_fail() {
        for name in [
            "WIN1250",
            "WIN1252",
            "WIN1258",
            "WIN874",
            "LATIN3",
            "ISO_8859_7",
            "EUC_JP",
            "EUC_KR",
            "EUC_CN",
        ] {
            assert!(matches!(Conversion::from_name(name), Conversion::Node(_)), "{name}");
        }
        for name in ["EUC_TW", "EUC_JIS_2004", "MULE_INTERNAL"] {
            assert_eq!(Conversion::from_name(name), Conversion::FallibleServer, "{name}");
        }
        assert_eq!(
            *Conversion::from_name("WIN1252").decode(b"\x80 \xf1"),
            *"\u{20ac} \u{f1}".as_bytes()
        );
    }
}
