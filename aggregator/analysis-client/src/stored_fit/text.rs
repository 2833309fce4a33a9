//! Splits and compares the texts of contrasts and tests, whose names and levels may contain operators and brackets.

/// Splits a text at each `separator` that is outside brackets and quotes, and trims the parts. Round and square brackets
/// close each other, as in the level `(40,60]`.
pub(super) fn split<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
    let (mut parts, mut start, mut depth, mut quote) = (Vec::new(), 0, 0_usize, None);
    for (offset, letter) in text.char_indices() {
        // An apostrophe within a word does not begin a quotation.
        let follows_word = text[..offset].ends_with(char::is_alphanumeric);
        match (quote, letter) {
            (Some(open), _) => quote = quote.filter(|_| letter != open),
            (None, '`' | '"' | '\'') if !follows_word => quote = Some(letter),
            (None, '(' | '[') => depth += 1,
            (None, ')' | ']') => depth = depth.saturating_sub(1),
            _ if depth == 0 && offset >= start && text[offset..].starts_with(separator) => {
                parts.push(text[start..offset].trim());
                start = offset + separator.len();
            }
            _ => {}
        }
    }
    parts.push(text[start..].trim());
    parts
}

/// Removes the quotes or backquotes around a text.
pub(super) fn unquote(text: &str) -> &str {
    let within = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    ['`', '"', '\''].into_iter().find_map(within).unwrap_or(text)
}

/// Whether a text denotes a name, regardless of quotes, spaces and case.
pub(super) fn is_name(text: &str, name: &str) -> bool {
    let letters = |text: &str| text.to_lowercase().replace(char::is_whitespace, "");
    letters(unquote(text)) == letters(name)
}
