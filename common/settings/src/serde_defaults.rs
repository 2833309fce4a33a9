//! Serde helpers that omit default fields from a signed document's JSON, so that older documents keep their hashes.

/// Whether a value equals its type's default.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns `N`, as the serde default of a field whose default is not 0.
pub fn number<const N: u32>() -> u32 {
    N
}

/// Whether a field equals its default `N`.
pub fn is_number<const N: u32>(value: &u32) -> bool {
    *value == N
}

/// NaN, the placeholder for a number that the job file omits, until defaults are resolved or validation rejects it. The
/// settings reference shows no default for it.
pub fn not_given() -> f64 {
    f64::NAN
}
