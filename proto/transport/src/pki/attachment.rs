//! The codebooks that an invitation carries, as comment lines that older software skips.
//!
//! A codebook is written in Base64 on short lines, which mail programs leave intact, below a line with its dataset and
//! checksum. This module does not interpret a codebook's text.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tributary_wire::DatasetName;
use tributary_wire::limits::MAX_CODEBOOKS;

/// The start of the line that names a codebook's dataset and checksum.
const HEADING: &str = "#codebook ";

/// The start of a line of Base64.
const CONTENT: &str = "#|";

/// Bytes of a codebook per line.
const LINE_BYTES: usize = 48;

/// Formats the text of each dataset's codebook as comment lines.
pub(super) fn write(codebooks: &BTreeMap<String, String>) -> String {
    let mut lines = Vec::new();
    for (dataset, text) in codebooks {
        lines.push(format!("{HEADING}{dataset} {}\n", checksum(text)));
        let chunks = text.as_bytes().chunks(LINE_BYTES);
        lines.extend(chunks.map(|chunk| format!("{CONTENT}{}\n", STANDARD.encode(chunk))));
    }
    lines.concat()
}

/// Reads the codebooks among an invitation's lines. Returns `None` if one is damaged or there are too many.
pub(super) fn read<'a>(lines: impl Iterator<Item = &'a str>) -> Option<BTreeMap<String, String>> {
    let mut sections: Vec<(&str, Vec<u8>)> = Vec::new();
    for line in lines {
        if let Some(heading) = line.strip_prefix(HEADING) {
            sections.push((heading, Vec::new()));
        } else if let Some(content) = line.strip_prefix(CONTENT) {
            sections.last_mut()?.1.extend(STANDARD.decode(content).ok()?);
        }
    }
    if sections.len() > MAX_CODEBOOKS {
        return None;
    }
    let decode = |(heading, bytes): (&str, Vec<u8>)| {
        let (dataset, expected) = heading.split_once(' ')?;
        let (dataset, text) = (DatasetName::new(dataset).ok()?, String::from_utf8(bytes).ok()?);
        (checksum(&text) == expected).then(|| (dataset.to_string(), text))
    };
    sections.into_iter().map(decode).collect()
}

/// Returns a checksum that detects accidental damage.
fn checksum(text: &str) -> String {
    hex::encode(digest(&SHA256, text.as_bytes()).as_ref().get(..4).unwrap_or_default())
}
