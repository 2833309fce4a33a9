//! Validators for the length of a message's fields.

use crate::error::WireError;
use crate::limits::MAX_PEM_BYTES;

/// Validates that a field has exactly `N` bytes.
pub(crate) fn array<const N: usize>(
    field: &'static str,
    bytes: &[u8],
) -> Result<[u8; N], WireError> {
    let found = bytes.len();
    bytes.try_into().map_err(|_| WireError::Length { field, found, min: N, max: N })
}

/// Validates an optional field of exactly `N` bytes. An empty field counts as absent.
pub(crate) fn optional_array<const N: usize>(
    field: &'static str,
    bytes: &[u8],
) -> Result<Option<[u8; N]>, WireError> {
    if bytes.is_empty() { Ok(None) } else { array(field, bytes).map(Some) }
}

/// Returns `value` if its length, `found`, is between `min` and `max`.
pub(crate) fn bounded<T>(
    field: &'static str,
    value: T,
    found: usize,
    min: usize,
    max: usize,
) -> Result<T, WireError> {
    if (min..=max).contains(&found) {
        return Ok(value);
    }
    Err(WireError::Length { field, found, min, max })
}

/// Validates that a PEM field is non-empty and within the size limit.
pub(crate) fn pem(field: &'static str, text: String) -> Result<String, WireError> {
    let found = text.len();
    bounded(field, text, found, 1, MAX_PEM_BYTES)
}

/// Validates that a field has between 1 and `max` bytes.
pub(crate) fn bytes(field: &'static str, value: Vec<u8>, max: usize) -> Result<Vec<u8>, WireError> {
    let found = value.len();
    bounded(field, value, found, 1, max)
}

/// Validates an optional field of at most `max` bytes. An empty field counts as absent.
pub(crate) fn optional(
    field: &'static str,
    v: Vec<u8>,
    max: usize,
) -> Result<Option<Vec<u8>>, WireError> {
    if v.is_empty() { Ok(None) } else { bytes(field, v, max).map(Some) }
}
