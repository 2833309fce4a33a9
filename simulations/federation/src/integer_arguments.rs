//! Parsers for whole numbers on the command line.

/// Parses a whole number, which may use scientific notation such as 1e6.
pub fn whole(text: &str) -> Result<u32, String> {
    let value = text.parse::<u32>().ok().or_else(|| {
        let value = text.parse::<f64>().ok()?;
        let whole = value.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(&value);
        whole.then_some(value as u32)
    });
    value.ok_or_else(|| "a whole number is needed, such as 100000 or 1e5".to_owned())
}

/// Parses a whole number as a `usize`.
pub fn whole_size(text: &str) -> Result<usize, String> {
    whole(text).map(|n| n as usize)
}
