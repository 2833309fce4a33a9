//! Splits a JSON array into the texts of its elements, with only one of them in memory.
//!
//! The elements are not parsed here, so an invalid one with balanced brackets and quotation marks costs only itself.

use std::io::{self, BufRead};

/// How far an array has been read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    BeforeArray,
    InArray,
    AfterArray,
    Ended,
}

/// Whether a file that begins with these bytes is an array of objects.
pub(super) fn begins_array(start: &[u8]) -> bool {
    let rest = start.trim_ascii_start().strip_prefix(b"[");
    rest.is_some_and(|rest| matches!(rest.trim_ascii_start(), [b'{' | b']', ..]))
}

/// Reads the next element, which may be blank, into the empty `text`. Returns `None` at the end. Returns `Some(false)` for an
/// element above `max_bytes`, and once if the array is not closed or has other text around it.
pub(super) fn read_element(
    source: &mut dyn BufRead,
    position: &mut Position,
    max_bytes: usize,
    text: &mut Vec<u8>,
) -> io::Result<Option<bool>> {
    let mut nesting = Nesting::default();
    while *position != Position::Ended {
        let buffer = source.fill_buf()?;
        let Some(first) = buffer.first().copied() else {
            let is_open = std::mem::replace(position, Position::Ended) == Position::InArray;
            return Ok(is_open.then_some(false));
        };
        if *position == Position::InArray {
            let end = buffer.iter().position(|byte| nesting.ends_element(*byte));
            let length = end.unwrap_or(buffer.len());
            if text.len() <= max_bytes {
                text.extend_from_slice(&buffer[..length]);
            }
            if buffer.get(length) == Some(&b']') {
                *position = Position::AfterArray;
            }
            source.consume(length + usize::from(end.is_some()));
            if end.is_some() {
                return Ok(Some(text.len() <= max_bytes));
            }
            continue;
        }
        source.consume(1);
        if (*position, first) == (Position::BeforeArray, b'[') {
            *position = Position::InArray;
        } else if !first.is_ascii_whitespace() {
            *position = Position::Ended;
            return Ok(Some(false));
        }
    }
    Ok(None)
}

/// The open brackets and quotation marks of an element.
#[derive(Default)]
struct Nesting {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    /// Takes the next byte, and returns whether it is the comma or bracket after the element.
    fn ends_element(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b',' | b']' if self.depth == 0 => return true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        false
    }
}
