//! The key by which readers recognise the rows of one person.

use aws_lc_rs::digest::{SHA256, digest};

/// Size in bytes of a person's key.
const KEY_BYTES: usize = 20;

/// A fixed-size key for a person identifier: the length and the text itself if it fits, and otherwise a SHA-256 prefix
/// that is long enough to be collision resistant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PersonKey([u8; KEY_BYTES]);

impl PersonKey {
    /// The key of the rows without an identifier. No identifier has it, because its first byte is no valid length.
    pub const NOBODY: Self = Self([u8::MAX - 1; KEY_BYTES]);

    pub(super) fn new(text: &[u8]) -> Self {
        let mut key_bytes = [0; KEY_BYTES];
        let [length, rest @ ..] = &mut key_bytes;
        match rest.get_mut(..text.len()) {
            Some(inline_bytes) => {
                inline_bytes.copy_from_slice(text);
                *length = text.len() as u8;
            }
            None => {
                let hash = digest(&SHA256, text);
                rest.iter_mut().zip(hash.as_ref()).for_each(|(to, from)| *to = *from);
                *length = u8::MAX;
            }
        }
        Self(key_bytes)
    }

    /// Combines the first and the last byte, which may lie in different cache lines.
    #[inline]
    pub fn ends(&self) -> u8 {
        let [first, .., last] = self.0;
        first ^ last
    }

    /// Returns the key as 64-bit words.
    pub fn words(&self) -> impl Iterator<Item = u64> {
        let to_word =
            |bytes: &[u8]| bytes.iter().fold(0, |all, byte| (all << 8) | u64::from(*byte));
        self.0.chunks(8).map(to_word)
    }
}
