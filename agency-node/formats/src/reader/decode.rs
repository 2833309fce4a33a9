//! Transcodes text to UTF-8.
//!
//! The encoding is detected from a byte order mark or from the zero bytes of UTF-16. Other encodings cannot be detected
//! and must be declared. UTF-8 input passes through unchanged, including invalid bytes, so that the table reader can
//! attribute them to a row.
//!
//! A UTF-16 file that has lost a byte is unreadable from that point. The reader does not resynchronise by searching for
//! a line end at an odd byte offset: the halves of two adjacent characters in a cell can form the same bytes, which
//! would let the author of one cell inject any number of rows.

use std::io::{self, Read};

use encoding_rs::{CoderResult, Decoder, Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::{Notes, Structure};

/// Number of bytes that are examined for detection, and decoded at a time.
const CHUNK: usize = 1 << 16;

/// A reader that yields its source as UTF-8.
pub struct Utf8Reader<R> {
    source: R,
    /// Raw input. The bytes from `at` on have not been consumed.
    input: Vec<u8>,
    at: usize,
    declared: Option<&'static Encoding>,
    /// Whether `declared` applies regardless of the first bytes.
    is_fixed: bool,
    is_detected: bool,
    /// `None` for a file that is UTF-8.
    transcoder: Option<Transcoder>,
}

/// The state of transcoding from an encoding other than UTF-8.
struct Transcoder {
    decoder: Decoder,
    output: Vec<u8>,
    at: usize,
    ended: bool,
}

impl<R: Read> Utf8Reader<R> {
    /// Wraps `source`. The `declared` encoding applies if there is no byte order mark.
    pub fn new(source: R, declared: Option<&'static Encoding>) -> Self {
        Self {
            source,
            input: Vec::new(),
            at: 0,
            declared,
            is_fixed: false,
            is_detected: false,
            transcoder: None,
        }
    }

    /// Uses this encoding whatever the first bytes are. Call it before the first read.
    pub(crate) fn fix_encoding(&mut self, encoding: &'static Encoding) {
        (self.declared, self.is_fixed) = (Some(encoding), true);
    }

    /// Returns the encoding in use. Valid after the first read.
    pub(crate) fn encoding(&self) -> &'static Encoding {
        self.transcoder.as_ref().map_or(UTF_8, |transcoder| transcoder.decoder.encoding())
    }

    /// Returns table notes that record the encoding in use, for formats without a header. Valid after the first read.
    pub(crate) fn notes(&self) -> Notes {
        let encoding = Some(self.encoding());
        Notes { structure: Structure { encoding, ..Structure::default() }, ..Notes::default() }
    }

    /// Detects the encoding from the first bytes.
    fn detect_encoding(&mut self) -> io::Result<()> {
        self.refill()?;
        self.is_detected = true;
        let bom = Encoding::for_bom(&self.input);
        let bom = bom.filter(|(bom, _)| !self.is_fixed || Some(*bom) == self.declared);
        self.at = bom.map_or(0, |(_, length)| length);
        let encoding = bom.map(|(encoding, _)| encoding).or(self.declared);
        let encoding = encoding.or_else(|| detect_utf16(&self.input)).unwrap_or(UTF_8);
        self.transcoder = (encoding != UTF_8).then(|| Transcoder {
            decoder: encoding.new_decoder_without_bom_handling(),
            output: Vec::new(),
            at: 0,
            ended: false,
        });
        Ok(())
    }

    /// Reads the next chunk of raw input. Returns `false` at the end.
    fn refill(&mut self) -> io::Result<bool> {
        self.at = 0;
        self.input.clear();
        let read = (&mut self.source).take(CHUNK as u64).read_to_end(&mut self.input)?;
        Ok(read > 0)
    }
}

/// Detects UTF-16 without a byte order mark: every second byte is zero if the file starts with Latin letters.
fn detect_utf16(first: &[u8]) -> Option<&'static Encoding> {
    match first {
        [a, 0, b, 0, ..] if *a != 0 && *b != 0 => Some(UTF_16LE),
        [0, a, 0, b, ..] if *a != 0 && *b != 0 => Some(UTF_16BE),
        _ => None,
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if !self.is_detected {
            self.detect_encoding()?;
        }
        let Some(mut transcoder) = self.transcoder.take() else {
            if self.at >= self.input.len() {
                // The bytes that were buffered to detect the encoding are consumed, so read directly from the source
                // without copying.
                return self.source.read(out);
            }
            return Ok(copy_available(&self.input, &mut self.at, out));
        };
        while transcoder.at >= transcoder.output.len() && !transcoder.ended {
            let has_more_input = self.at < self.input.len() || self.refill()?;
            let input = self.input.get(self.at..).unwrap_or_default();
            transcoder.output.resize(4 * CHUNK, 0);
            let (result, read, written, _) =
                transcoder.decoder.decode_to_utf8(input, &mut transcoder.output, !has_more_input);
            (self.at, transcoder.at) = (self.at + read, 0);
            transcoder.output.truncate(written);
            transcoder.ended = !has_more_input && result == CoderResult::InputEmpty;
        }
        let copied = copy_available(&transcoder.output, &mut transcoder.at, out);
        self.transcoder = Some(transcoder);
        Ok(copied)
    }
}

/// Returns whether non-UTF-8 text seems to use an MS-DOS code page. In Windows-1252, the bytes that encode accented
/// letters in MS-DOS are punctuation, which is not expected between two letters.
pub(crate) fn looks_like_dos(text: &[u8]) -> bool {
    text.windows(3).any(|letters| {
        matches!(letters, [first, 0x81 | 0x82 | 0x84 | 0x87 | 0x88 | 0x94, last]
            if first.is_ascii_alphabetic() && last.is_ascii_alphabetic())
    })
}

/// Converts a whole text to UTF-8 if its encoding is detectable, and replaces CRLF with LF.
pub(crate) fn normalise_text(bytes: Vec<u8>) -> Vec<u8> {
    let mut text = bytes;
    if Encoding::for_bom(&text).is_some() || detect_utf16(&text).is_some() {
        let mut decoded = Vec::with_capacity(text.len());
        // Reading from memory does not fail.
        _ = Utf8Reader::new(text.as_slice(), None).read_to_end(&mut decoded);
        text = decoded;
    }
    let mut copied_until = 0;
    let crlf_positions: Vec<usize> = memchr::memmem::find_iter(&text, b"\r\n").collect();
    if crlf_positions.is_empty() {
        return text;
    }
    let mut with_lf_endings = Vec::with_capacity(text.len());
    for end in crlf_positions {
        with_lf_endings.extend_from_slice(text.get(copied_until..end).unwrap_or_default());
        copied_until = end + 1;
    }
    with_lf_endings.extend_from_slice(text.get(copied_until..).unwrap_or_default());
    with_lf_endings
}

/// Copies as many bytes as fit into `out`, and advances `at`.
fn copy_available(from: &[u8], at: &mut usize, out: &mut [u8]) -> usize {
    let rest = from.get(*at..).unwrap_or_default();
    let count = rest.len().min(out.len());
    out.iter_mut().zip(rest).for_each(|(out, byte)| *out = *byte);
    *at += count;
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::WINDOWS_1252;

    fn read(bytes: &[u8], declared: Option<&'static Encoding>) -> Vec<u8> {
        let mut out = Vec::new();
        Utf8Reader::new(bytes, declared).read_to_end(&mut out).unwrap();
        out
    }

    #[test]
    fn detectable_encodings_decode_to_the_same_text() {
        let plain = "größe,Łódź\n1,2\n".repeat(9000);
        let encode_utf16 = |bom: bool, order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            let bom = bom.then_some(0xfeff);
            bom.into_iter().chain(plain.encode_utf16()).flat_map(order).collect()
        };
        for bytes in [
            plain.clone().into_bytes(),
            format!("\u{feff}{plain}").into_bytes(),
            encode_utf16(true, u16::to_le_bytes),
            encode_utf16(true, u16::to_be_bytes),
            encode_utf16(false, u16::to_le_bytes),
            encode_utf16(false, u16::to_be_bytes),
        ] {
            assert!(read(&bytes, None) == plain.as_bytes(), "{:?}", &bytes[..4]);
            assert!(normalise_text(bytes) == plain.as_bytes());
        }
        assert_eq!(normalise_text(b"a\r\n\r\nb\r".to_vec()), b"a\n\nb\r");
    }

    /// Uses adjacent characters whose misaligned halves form a line feed.
    #[test]
    fn misaligned_utf_16_bytes_do_not_create_line_breaks() {
        let text = "1,\u{a15}\u{6100}\u{2c00}\u{a00}\u{6200}\n2,b\n";
        let order: [fn(u16) -> [u8; 2]; 2] = [u16::to_le_bytes, u16::to_be_bytes];
        for order in order {
            let bom = [0xfeff].into_iter();
            let bytes: Vec<u8> = bom.chain(text.encode_utf16()).flat_map(order).collect();
            assert_eq!(read(&bytes, None), text.as_bytes());
        }
    }

    #[test]
    fn dos_code_page_is_distinguished_from_windows_1252() {
        // The first list has German words in an MS-DOS code page, and the second has texts in Windows-1252.
        for text in [&b"M\x81ller"[..], b"Stra\xe1e in K\x94ln", b"J\x84ger"] {
            assert!(looks_like_dos(text), "{text:?}");
        }
        for text in [&b"M\xfcller"[..], b"\x84Wort\x94 und", b"d\x92Or", b"Gro\xdf", b"", b"abc"] {
            assert!(!looks_like_dos(text), "{text:?}");
        }
    }

    #[test]
    fn text_without_a_bom_uses_the_declared_encoding_or_passes_through() {
        assert_eq!(read(b"caf\xe9", Some(WINDOWS_1252)), "café".as_bytes());
        assert_eq!(read(b"caf\xe9", None), b"caf\xe9");
        // A byte order mark overrides the declared encoding.
        assert_eq!(read("\u{feff}é".as_bytes(), Some(WINDOWS_1252)), "é".as_bytes());
        assert_eq!((read(b"", None), read(b"a", None)), (Vec::new(), b"a".to_vec()));
    }
}
