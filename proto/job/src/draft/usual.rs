//! What a draft has where nobody says anything: delta and a name.

/// Delta for so many records: a tenth of what would allow to publish one of them.
#[must_use]
pub fn usual_delta(records: u64) -> f64 {
    let mut delta = 1e-6;
    while delta * records as f64 > 0.1 {
        delta /= 10.0;
    }
    // Else 1e-7 would be written with all of its digits.
    format!("{delta:.0e}").parse().unwrap_or(delta)
}

/// A text as the name of a job or dataset.
#[must_use]
pub fn name_of(text: &str) -> String {
    let letters = text.to_lowercase();
    let letters = letters.split(|c: char| !c.is_ascii_lowercase() && !c.is_ascii_digit());
    let parts: Vec<&str> = letters.filter(|part| !part.is_empty()).collect();
    let mut name = parts.join("-");
    name.truncate(63);
    match name.trim_end_matches('-') {
        "" => "table".to_owned(),
        name => name.to_owned(),
    }
}
