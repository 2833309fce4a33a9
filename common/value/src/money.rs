//! Accounting notation: currencies, and parentheses or a trailing minus for negative amounts.

/// Maximum length of an amount, in bytes.
const MAX_AMOUNT_BYTES: usize = 64;

/// Currency codes and abbreviations. Symbols are recognised separately.
const CURRENCIES: [&str; 30] = [
    "AUD", "BRL", "CAD", "CHF", "CNY", "CZK", "DKK", "EUR", "GBP", "HKD", "HUF", "INR", "JPY",
    "KRW", "MXN", "NOK", "NZD", "PLN", "SEK", "SGD", "USD", "ZAR", "Fr.", "Kč", "R$", "Rs.", "Rs",
    "US$", "kr", "zł",
];

/// Maps symbols and abbreviations to ISO currency codes.
const CURRENCY_ALIASES: [(&str, &str); 11] = [
    ("$", "USD"),
    ("US$", "USD"),
    ("\u{20ac}", "EUR"),
    ("\u{a3}", "GBP"),
    ("\u{a5}", "JPY"),
    ("\u{20b9}", "INR"),
    ("Rs.", "INR"),
    ("Rs", "INR"),
    ("Fr.", "CHF"),
    ("R$", "BRL"),
    ("zł", "PLN"),
];

/// Returns the currency that an amount specifies, if any.
pub fn currency(text: &str) -> Option<&str> {
    let may_be_currency_char = |character: char| {
        // The escapes are the minus sign, the typographic apostrophe and two no-break spaces.
        !character.is_ascii_digit() && !" .,'()+-\u{2212}\u{2019}\u{a0}\u{202f}".contains(character)
    };
    let (first, last) = (text.find(may_be_currency_char)?, text.rfind(may_be_currency_char)?);
    let end = last + text.get(last..)?.chars().next()?.len_utf8();
    let name = text.get(first..end)?;
    // Include a following dot if it belongs to an abbreviation such as `Rs.`.
    let dotted =
        text.get(first..=end).filter(|name| name.ends_with('.') && CURRENCIES.contains(name));
    let name = dotted.unwrap_or(name);
    let is_known_currency = CURRENCIES.contains(&name) || name.chars().all(is_currency_symbol);
    is_known_currency.then(|| {
        CURRENCY_ALIASES
            .iter()
            .find(|(alias, _)| *alias == name)
            .map_or(name, |(_, iso_code)| iso_code)
    })
}

/// Strips accounting notation, and returns the sign (1 or -1) and the bare number, with any Fortran exponent converted
/// to `E` notation. Returns `None` if there is nothing to strip or convert, or if there is more than one sign.
/// Parentheses count as a sign.
pub(crate) fn strip_accounting_notation(text: &str) -> Option<(f64, String)> {
    let text = text.trim();
    if text.len() > MAX_AMOUNT_BYTES || !text.bytes().any(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let with_cents = expand_zero_cents(text);
    let text = with_cents.as_deref().unwrap_or(text);
    let mut parser = AmountParser { text, signs: 0, is_negative: false };
    let (has_leading_sign, has_trailing_sign) =
        (parser.take_leading_sign(), parser.take_trailing_sign());
    let has_currency = parser.take_currency();
    let has_parentheses = parser.take_parentheses();
    let has_currency = has_currency || parser.take_currency();
    let has_inner_sign = parser.take_leading_sign() || parser.take_trailing_sign();
    if parser.signs > 1
        || !parser.text.starts_with(|first: char| first.is_ascii_digit() || first == '.')
    {
        return None;
    }
    let fortran_number = convert_fortran_exponent(parser.text);
    if !(has_currency
        || has_parentheses
        || has_leading_sign
        || has_trailing_sign
        || has_inner_sign
        || fortran_number.is_some())
    {
        return None;
    }
    let sign = if parser.is_negative { -1.0 } else { 1.0 };
    Some((sign, fortran_number.unwrap_or_else(|| parser.text.to_owned())))
}

/// Rewrites `CHF 12.-` as `CHF 12.00` and `12,- €` as `12,00 €`, because that dash stands for zero cents. Returns `None`
/// for other text. Without a currency, the dash remains a trailing minus.
fn expand_zero_cents(text: &str) -> Option<String> {
    let (before, after) = text.rsplit_once('-')?;
    let is_digit = |character: char| character.is_ascii_digit();
    let ends_number =
        before.strip_suffix(['.', ','])?.ends_with(is_digit) && !after.contains(is_digit);
    (ends_number && currency(text).is_some()).then(|| format!("{before}00{after}"))
}

/// The unparsed part of an amount, and the signs found so far.
struct AmountParser<'a> {
    text: &'a str,
    signs: u32,
    is_negative: bool,
}

impl<'a> AmountParser<'a> {
    /// Advances to `rest`, the text after a stripped token, if it is `Some`. Returns whether the parser advanced.
    fn take(&mut self, rest: Option<&'a str>) -> bool {
        rest.inspect(|rest| self.text = rest.trim()).is_some()
    }

    fn take_leading_sign(&mut self) -> bool {
        let is_minus = self.text.starts_with('-');
        let found = self.take(self.text.strip_prefix(['-', '+']));
        self.signs += u32::from(found);
        self.is_negative |= is_minus;
        found
    }

    fn take_trailing_sign(&mut self) -> bool {
        // A single digit with a trailing minus, such as `2-`, is a school grade and not a negative amount.
        let rest = self.text.strip_suffix('-').filter(|rest| rest.len() > 1);
        let found = self.take(rest);
        self.signs += u32::from(found);
        self.is_negative |= found;
        found
    }

    fn take_parentheses(&mut self) -> bool {
        let inner = self.text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
        let found = self.take(inner);
        self.signs += u32::from(found);
        self.is_negative |= found;
        found
    }

    /// Strips one leading or trailing currency code or symbol.
    fn take_currency(&mut self) -> bool {
        let text = self.text;
        // A currency code must not be part of a longer word, as `EUR` is in `EURO`.
        let is_word_end = |rest: &&str| !rest.starts_with(char::is_alphabetic);
        let is_word_start = |rest: &&str| !rest.ends_with(char::is_alphabetic);
        let strip_leading_code =
            || CURRENCIES.iter().find_map(|name| text.strip_prefix(name).filter(is_word_end));
        let strip_trailing_code =
            || CURRENCIES.iter().find_map(|name| text.strip_suffix(name).filter(is_word_start));
        let without_symbol =
            text.strip_prefix(is_currency_symbol).or_else(|| text.strip_suffix(is_currency_symbol));
        // Codes are tried before symbols, because `US$` and `R$` end with a symbol.
        self.take(strip_leading_code().or_else(strip_trailing_code).or(without_symbol))
    }
}

/// Whether a character is a currency symbol in Latin-1 or Unicode's currency block.
fn is_currency_symbol(character: char) -> bool {
    matches!(character, '$' | '\u{a2}'..='\u{a5}' | '\u{20a0}'..='\u{20cf}')
}

/// Converts a Fortran exponent, as in `1.5D+02`, to `E` notation. A decimal separator is required, because the text may
/// otherwise be a category code, such as `12D4`.
fn convert_fortran_exponent(text: &str) -> Option<String> {
    let (number, exponent) = text.split_once(['D', 'd'])?;
    let digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    let is_exponent = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    (is_exponent && number.contains(['.', ','])).then(|| format!("{number}E{exponent}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dash_after_the_decimal_separator_of_a_currency_amount_is_not_a_minus() {
        for (text, sign, number) in [
            ("CHF 12.-", 1.0, "12.00"),
            ("Fr. 1,234.-", 1.0, "1,234.00"),
            ("1.234,- €", 1.0, "1.234,00"),
            ("CHF -12.-", -1.0, "12.00"),
            ("CHF 12.50-", -1.0, "12.50"),
            ("12.- US$", 1.0, "12.00"),
            ("12.-", -1.0, "12."),
        ] {
            assert_eq!(strip_accounting_notation(text), Some((sign, number.to_owned())), "{text}");
        }
    }

    #[test]
    fn currency_is_recognised_from_an_amounts_symbol_or_code() {
        for (text, expected) in [
            ("$1,234.50", Some("USD")),
            ("100 USD", Some("USD")),
            ("-12.50 \u{20ac}", Some("EUR")),
            ("Rs. 1,23,456.00", Some("INR")),
            ("(CHF 5)", Some("CHF")),
            ("5", None),
            ("1.5e3", None),
            ("5 kg", None),
            ("", None),
        ] {
            assert_eq!(currency(text), expected, "{text}");
        }
    }
}
