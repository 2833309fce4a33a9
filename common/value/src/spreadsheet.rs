//! Keeps spreadsheet programs from running text in a CSV file as a formula.

/// Whether a spreadsheet would evaluate a cell with this text.
#[must_use]
pub fn is_formula(text: &str) -> bool {
    text.starts_with(['=', '+', '-', '@', '\t', '\r']) && text.parse::<f64>().is_err()
}

/// Prefixes an apostrophe to text that a spreadsheet would evaluate.
#[must_use]
pub fn escape_formula(text: &str) -> String {
    if is_formula(text) { format!("'{text}") } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_are_escaped_and_numbers_are_not() {
        assert_eq!(
            ["=1+1", "@SUM(A1)", "-5", "a=b"].map(escape_formula),
            ["'=1+1", "'@SUM(A1)", "-5", "a=b"]
        );
    }
}
