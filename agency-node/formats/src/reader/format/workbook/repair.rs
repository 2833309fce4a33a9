//! Repairs the texts in a workbook's XML that would make the parser reject the whole workbook.
//!
//! Libraries write whatever a cell holds: half of a surrogate pair as `&#55357;`, or the bytes of another encoding. If
//! such a cell made the workbook unreadable, a node's refusal would reveal that the cell's row exists. Each invalid
//! character therefore becomes U+FFFD, and a stray `&` or `<` is escaped. Valid XML is never changed, so a repair does
//! not affect how other cells are read. This module does not parse cells.

use std::io::{self, Cursor, Write as _};

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use crate::reader::format::container::archive::{self, Archive};

const REPLACEMENT: &str = "\u{fffd}";

/// Maximum length of a reference after its `&`, which allows for leading zeros.
const MAX_REFERENCE_BYTES: usize = 32;

/// Verifies the size and checksum of every file in a workbook. Returns a repaired copy of the workbook if it needs one.
pub(super) fn verify_and_repair(archive: &mut Archive) -> io::Result<Option<Vec<u8>>> {
    let members = archive::members(archive);
    let mut needs_repair = false;
    for (index, (name, _)) in members.iter().enumerate() {
        needs_repair |= unpack_repaired(archive, index, name, &mut |_| Ok(()))?;
    }
    if !needs_repair {
        return Ok(None);
    }
    let mut copy = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default()
        .compression_method(CompressionMethod::Deflated)
        .compression_level(Some(1));
    for (index, (name, _)) in members.iter().enumerate().filter(|(_, (name, _))| is_xml(name)) {
        copy.start_file(name.as_str(), options)?;
        unpack_repaired(archive, index, name, &mut |piece| copy.write_all(piece))?;
    }
    Ok(Some(copy.finish()?.into_inner()))
}

fn is_xml(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.ends_with(".xml") || name.ends_with(".rels")
}

/// Unpacks a member and, if it is XML, passes its repaired content to `write`. Returns whether anything was repaired.
fn unpack_repaired(
    archive: &mut Archive,
    index: usize,
    name: &str,
    write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<bool> {
    if !is_xml(name) {
        return archive::unpack(archive, index, "workbook", |_| true).map(|()| false);
    }
    let (mut repairer, mut pending, mut written) = (Repairer::default(), Vec::new(), Ok(()));
    archive::unpack(archive, index, "workbook", |chunk| {
        // No character, reference or delimiter continues after a `>`, so the XML can be cut there.
        let end = memchr::memrchr(b'>', &chunk).map_or(0, |at| at + 1);
        let (complete, rest) = chunk.split_at(end);
        if end > 0 {
            pending.extend_from_slice(complete);
            written = write(&repairer.repair(&pending));
            pending.clear();
        }
        pending.extend_from_slice(rest);
        written.is_ok()
    })?;
    written?;
    write(&repairer.repair(&pending))?;
    Ok(repairer.has_repaired)
}

/// Repairs consecutive pieces of one XML document.
#[derive(Default)]
struct Repairer {
    /// The delimiter that ends the CDATA section or comment in which the last piece ended.
    literal_until: Option<&'static [u8]>,
    has_repaired: bool,
}

impl Repairer {
    fn repair(&mut self, piece: &[u8]) -> Vec<u8> {
        let text = String::from_utf8_lossy(piece);
        self.has_repaired |= matches!(text, std::borrow::Cow::Owned(_));
        let (text, mut out) = (text.as_bytes(), Vec::with_capacity(piece.len()));
        // The bytes before `copied` are in `out`, and those before `at` have been examined.
        let (mut copied, mut at) = (0, 0);
        while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
            if let Some(end) = self.literal_until {
                let Some(length) = memchr::memmem::find(rest, end) else { break };
                (at, self.literal_until) = (at + length + end.len(), None);
                continue;
            }
            let Some(offset) = rest.iter().position(|byte| matches!(byte, b'<' | b'&')) else {
                break;
            };
            at += offset;
            let invalid = match rest.get(offset..).unwrap_or_default() {
                [b'<', b'!', b'[', b'C', b'D', b'A', b'T', b'A', b'[', ..] => {
                    self.literal_until = Some(b"]]>");
                    None
                }
                [b'<', b'!', b'-', b'-', ..] => {
                    self.literal_until = Some(b"-->");
                    None
                }
                [b'<', b'/' | b'!' | b'?' | b'_' | b'a'..=b'z' | b'A'..=b'Z', ..] => None,
                [b'<', ..] => Some((1, "&lt;")),
                [_, after @ ..] => invalid_reference(after),
                [] => None,
            };
            let Some((length, replacement)) = invalid else {
                at += 1;
                continue;
            };
            out.extend_from_slice(text.get(copied..at).unwrap_or_default());
            out.extend_from_slice(replacement.as_bytes());
            at += length;
            (copied, self.has_repaired) = (at, true);
        }
        out.extend_from_slice(text.get(copied..).unwrap_or_default());
        out
    }
}

/// Examines the bytes after an `&`. If they are not a valid reference, returns how many bytes to replace, counting the
/// `&`, and their replacement.
fn invalid_reference(after: &[u8]) -> Option<(usize, &'static str)> {
    let stray = Some((1, "&amp;"));
    let length = after.iter().take(MAX_REFERENCE_BYTES).position(|byte| *byte == b';');
    let Some(name) = length.and_then(|length| str::from_utf8(after.get(..length)?).ok()) else {
        return stray;
    };
    let (digits, radix) = match (name.strip_prefix("#x"), name.strip_prefix('#')) {
        (Some(digits), _) => (digits, 16),
        (_, Some(digits)) => (digits, 10),
        _ if ["amp", "lt", "gt", "quot", "apos"].contains(&name) => return None,
        _ => return stray,
    };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return stray;
    }
    let character = u32::from_str_radix(digits, radix).ok().and_then(char::from_u32);
    character.is_none_or(|character| character == '\0').then_some((name.len() + 2, REPLACEMENT))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repair(pieces: &[&[u8]]) -> (String, bool) {
        let mut repairer = Repairer::default();
        let bytes = pieces.iter().flat_map(|piece| repairer.repair(piece)).collect();
        (String::from_utf8(bytes).unwrap(), repairer.has_repaired)
    }

    #[test]
    fn valid_xml_is_unchanged() {
        let pieces =
            ["<?xml?><!-- & >", " < --><t>\u{e9}&amp;&#10;&#x1F600;<![CDATA[a & >", " <5]]></t>"];
        assert_eq!(repair(&pieces.map(str::as_bytes)), (pieces.concat(), false));
    }

    #[test]
    fn invalid_characters_are_replaced_and_stray_marks_are_escaped() {
        for (text, repaired) in [
            (&b"a &#55357;&#xDE00;&#0;&#99999999999;"[..], "a \u{fffd}\u{fffd}\u{fffd}\u{fffd}"),
            (b"Mu\xf1oz", "Mu\u{fffd}oz"),
            (b"R&D &nbsp; &#; <5 &", "R&amp;D &amp;nbsp; &amp;#; &lt;5 &amp;"),
        ] {
            assert_eq!(
                repair(&[b"<t>", &[text, b"</t>"].concat()]),
                (format!("<t>{repaired}</t>"), true)
            );
        }
    }
}
