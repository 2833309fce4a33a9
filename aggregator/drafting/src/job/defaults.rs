//! Defaults for a draft's delta and name.

/// Returns the largest power of ten that is at most `1e-6` and at most `0.1 / records`.
#[must_use]
pub fn default_delta(records: u64) -> f64 {
    let mut delta = 1e-6;
    while delta * records as f64 > 0.1 {
        delta /= 10.0;
    }
    // Remove rounding error, so that 1e-7 prints as such.
    format!("{delta:.0e}").parse().unwrap_or(delta)
}

/// Converts a text to a valid job or dataset name.
#[must_use]
pub fn sanitise_name(text: &str) -> String {
    let letters = text.to_lowercase();
    let letters = letters.split(|c: char| !c.is_ascii_lowercase() && !c.is_ascii_digit());
    let parts: Vec<&str> = letters.filter(|part| !part.is_empty()).collect();
    let mut name = parts.join("-");
    // Names have at most 63 characters.
    name.truncate(63);
    match name.trim_end_matches('-') {
        "" => "table".to_owned(),
        name => name.to_owned(),
    }
}
