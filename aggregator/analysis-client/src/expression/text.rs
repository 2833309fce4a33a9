//! The texts around expressions: lists whose names and levels need no quotes, and the spelling that agencies receive.

use std::ops::Range;

use tributary_value::expression::Dialect;
use tributary_value::expression::tree::{Expression, Node};

/// Maximum number of characters of an expression that an error repeats.
const MAX_SHOWN_CHARS: usize = 100;

/// Maximum difference between the ends of a range such as `1:3`.
const MAX_RANGE: f64 = 200.0;

/// Splits a text at each `separator` that is outside brackets and quotes, and trims the parts. Round and square brackets
/// close each other, as in the level `(40,60]`.
pub(crate) fn split<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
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
pub(crate) fn unquote(text: &str) -> &str {
    let within = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    ['`', '"', '\''].into_iter().find_map(within).unwrap_or(text)
}

/// Whether a text denotes a name, regardless of quotes, spaces and case.
pub(crate) fn is_name(text: &str, name: &str) -> bool {
    let letters = |text: &str| text.to_lowercase().replace(char::is_whitespace, "");
    letters(unquote(text)) == letters(name)
}

/// Returns the beginning of a text, for an error message.
pub(crate) fn abbreviate(text: &str) -> String {
    let end = text.char_indices().nth(MAX_SHOWN_CHARS);
    end.map_or_else(|| text.to_owned(), |(end, _)| format!("{}...", &text[..end]))
}

/// Returns the value of a number that may have a sign.
pub(crate) fn numeric_constant(expression: &Expression) -> Option<f64> {
    match &expression.node {
        Node::Number(number) => Some(*number),
        Node::Negation(inner) => numeric_constant(inner).map(|number| -number),
        _ => None,
    }
}

/// Returns an expression as every release reads it: on one line, and with R's `1:3` and `right=F` written out.
pub(super) fn normalise(text: &str) -> String {
    let (mut normal, mut quote) = (String::new(), None);
    for letter in text.trim().chars() {
        let is_space = quote.is_none() && letter.is_whitespace();
        quote = match quote {
            Some(open) => (open != letter).then_some(open),
            None => matches!(letter, '`' | '\'' | '"').then_some(letter),
        };
        if !(is_space && normal.ends_with(' ')) {
            normal.push(if is_space { ' ' } else { letter });
        }
    }
    let tree = Expression::parse(&normal, Dialect::Formula);
    for (span, written) in tree.iter().flat_map(|tree| find_shorthands(tree, None)).rev() {
        normal.replace_range(span, &written);
    }
    normal
}

/// Returns each shorthand's bytes and its long form, in order. `argument` is the name of the argument that it is.
fn find_shorthands(part: &Expression, argument: Option<&str>) -> Vec<(Range<usize>, String)> {
    match (&part.node, argument) {
        (Node::Name(name), Some("right" | "include.lowest" | "na.rm"))
            if name == "T" || name == "F" =>
        {
            vec![(part.span.clone(), if name == "T" { "TRUE" } else { "FALSE" }.to_owned())]
        }
        (Node::Binary(":", left, to), _) => {
            // `x %in% 1:3` is parsed from the left.
            let from = if let Node::Binary("%in%", _, from) = &left.node { from } else { left };
            let ends = numeric_constant(from).zip(numeric_constant(to));
            let Some((first, last)) = ends.filter(|(a, b)| (0.0..=MAX_RANGE).contains(&(b - a)))
            else {
                return Vec::new();
            };
            let numbers =
                (0..=(last - first) as u32).map(|step| (first + f64::from(step)).to_string());
            vec![(
                from.span.start..to.span.end,
                format!("c({})", numbers.collect::<Vec<_>>().join(", ")),
            )]
        }
        (Node::Call(_, arguments), _) => arguments
            .iter()
            .flat_map(|(name, value)| find_shorthands(value, name.as_deref()))
            .collect(),
        _ => part.children().into_iter().flat_map(|child| find_shorthands(child, None)).collect(),
    }
}
