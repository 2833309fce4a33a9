//! Detects whether a file is UTF-8, and so needs no encoding setting.

use std::io::{self, Read};

/// Bytes that are read at a time.
const CHUNK: usize = 1 << 18;

/// Whether a file is UTF-8. Reading stops at the first chunk with invalid UTF-8 or a NUL byte.
pub(super) fn is_utf8(mut file: impl Read) -> io::Result<bool> {
    let mut text = Vec::with_capacity(CHUNK + 4);
    loop {
        let read = (&mut file).take(CHUNK as u64).read_to_end(&mut text)?;
        // NUL bytes indicate UTF-16, which has them between Latin letters.
        if text.contains(&0) {
            return Ok(false);
        }
        match std::str::from_utf8(&text) {
            Ok(_) => text.clear(),
            // A character that is split at the end of the chunk continues in the next one.
            Err(error) if error.error_len().is_none() && read > 0 => {
                text.drain(..error.valid_up_to());
            }
            Err(_) => return Ok(false),
        }
        if read == 0 {
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_detection_handles_characters_split_across_chunks() {
        let long = format!("a{}", "ü".repeat(CHUNK));
        for (text, expected) in [
            (long.as_bytes(), true),
            (b"", true),
            (b"a,b\n", true),
            (b"K\xf6ln\n", false),
            (&long.as_bytes()[..CHUNK], false),
            (b"a\0,\0", false),
        ] {
            assert_eq!(is_utf8(text).unwrap(), expected, "{} bytes", text.len());
        }
    }
}
