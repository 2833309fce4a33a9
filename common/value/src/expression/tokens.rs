//! Splits an expression into tokens.

use std::ops::Range;

use super::Dialect;

/// Maximum number of tokens of a researcher's expression. It bounds the recursion depth over a chain of operators.
const MAX_DERIVED_TOKENS: usize = 600;

/// The operator and punctuation symbols. Two-character symbols come first, so that the longest match wins.
const SYMBOLS: [&str; 13] = ["==", "!=", "<=", ">=", "<", ">", "+", "-", "*", "/", "(", ")", ","];

/// The further symbols of researchers, each with the symbol that it stands for.
const DERIVED_SYMBOLS: [(&str, &str); 11] = [
    ("%in%", "%in%"),
    ("**", "^"),
    ("^", "^"),
    ("&&", "&"),
    ("&", "&"),
    ("||", "|"),
    ("|", "|"),
    ("!=", "!="),
    ("!", "!"),
    ("==", "=="),
    ("=", "="),
];

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    Number(f64),
    Text(String),
    /// A plain word: a column, a function, `and`, `or` or `not`.
    Word(String),
    /// A column's name in backquotes.
    Quoted(String),
    Symbol(&'static str),
}

/// A token with its place in the text.
#[derive(Debug, Clone)]
pub(super) struct Located {
    pub token: Token,
    /// Its 1-based position, counted in characters.
    pub position: usize,
    pub span: Range<usize>,
}

impl Token {
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            Self::Text(text) => format!("'{text}'"),
            Self::Word(word) => word.clone(),
            Self::Quoted(name) => format!("`{name}`"),
            Self::Symbol(symbol) => format!("{symbol:?}"),
        }
    }
}

pub(super) fn tokenise(text: &str, dialect: Dialect) -> Result<Vec<Located>, String> {
    let (is_derived, is_formula) = (dialect != Dialect::Mapping, dialect == Dialect::Formula);
    let (mut tokens, mut rest, mut start, mut at) = (Vec::new(), text, 0, 1);
    loop {
        rest = rest.trim_start();
        at += text[start..text.len() - rest.len()].chars().count();
        start = text.len() - rest.len();
        let Some(first) = rest.chars().next() else { return Ok(tokens) };
        if dialect == Dialect::Derived && tokens.len() >= MAX_DERIVED_TOKENS {
            return Err(format!(
                "the expression has more than {MAX_DERIVED_TOKENS} names and operators; divide it into several variables"
            ));
        }
        let after_first = rest.get(first.len_utf8()..).unwrap_or_default();
        let is_leading_point = is_derived && first == '.';
        let is_fraction = is_leading_point && after_first.starts_with(|c: char| c.is_ascii_digit());
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
        let word = rest.split(|c| !is_part(c)).next().unwrap_or_default();
        let (token, length) = if first == '\'' || first == '`' || (is_derived && first == '"') {
            let Some((text, end)) = read_quoted(after_first, first) else {
                return Err(format!("the {first} at character {at} is never closed"));
            };
            (if first == '`' { Token::Quoted(text) } else { Token::Text(text) }, end + 2)
        } else if first.is_ascii_digit() || is_fraction {
            let length = number_length(rest, is_derived);
            let number = rest.get(..length).and_then(|digits| digits.parse().ok());
            match number.filter(|n: &f64| n.is_finite()) {
                Some(number) if !is_formula || word.len() <= length => {
                    (Token::Number(number), length)
                }
                // The name of a formula's column may begin with a digit.
                _ if is_formula => (Token::Word(word.to_owned()), word.len()),
                _ => return Err(format!("invalid number at character {at}")),
            }
        } else if first.is_alphabetic() || first == '_' || is_leading_point {
            (Token::Word(word.to_owned()), word.len())
        } else {
            let derived = DERIVED_SYMBOLS.into_iter().filter(|_| is_derived);
            let plain = ["~", ":"].into_iter().filter(|_| is_formula).chain(SYMBOLS);
            let mut symbols = derived.chain(plain.map(|symbol| (symbol, symbol)));
            let Some((written, symbol)) = symbols.find(|(written, _)| rest.starts_with(written))
            else {
                return Err(format!(
                    "{first:?} at character {at} is not valid here; put unusual column names in `backquotes`"
                ));
            };
            (Token::Symbol(symbol), written.len())
        };
        tokens.push(Located { token, position: at, span: start..start + length });
        rest = rest.get(length..).unwrap_or_default();
    }
}

/// Returns the length of the number with which a text begins, including an exponent such as `e-3` if that is allowed.
fn number_length(text: &str, allows_exponent: bool) -> usize {
    let digits =
        |text: &str| text.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(text.len());
    let length = digits(text);
    let exponent = text.get(length..).and_then(|rest| rest.strip_prefix(['e', 'E']));
    let exponent = exponent.map(|rest| rest.strip_prefix(['+', '-']).unwrap_or(rest));
    match exponent.filter(|rest| allows_exponent && digits(rest) > 0) {
        Some(rest) => text.len() - rest.len() + digits(rest),
        None => length,
    }
}

/// The text up to the closing quote, and the byte offset of that quote. A doubled quote is one literal quote, as in
/// SQL.
fn read_quoted(inside: &str, quote: char) -> Option<(String, usize)> {
    let (mut text, mut letters) = (String::new(), inside.char_indices().peekable());
    while let Some((at, letter)) = letters.next() {
        if letter == quote && letters.next_if(|(_, next)| *next == quote).is_none() {
            return Some((text, at));
        }
        text.push(letter);
    }
    None
}
