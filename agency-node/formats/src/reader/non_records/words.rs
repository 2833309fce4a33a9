//! What the text of a single cell suggests: the caption of a total, a note, a unit, or a placeholder for a number.

/// Captions that mean a total and little else, in lower case.
const TOTALS: [&str; 24] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "subtotals",
    "sub-total",
    "sub total",
    "sum",
    "summe",
    "gesamt",
    "insgesamt",
    "gesamtergebnis",
    "zwischensumme",
    "totaal",
    "totale",
    "totalt",
    "total général",
    "sous-total",
    "total general",
    "suma",
    "итого",
    "всего",
    "合计",
    "合計",
];

/// First words of captions that may name a total, but may as well name a category.
const COLLECTIVES: [&str; 9] =
    ["all", "overall", "both", "combined", "total", "totals", "sum", "entire", "alle"];

/// Texts that stand for a number that is not shown.
const PLACEHOLDERS: [&str; 14] = [
    "suppressed",
    "unreliable",
    "unknown",
    "missing",
    "refused",
    "not applicable",
    "not available",
    "not reported",
    "data not available",
    "withheld",
    "redacted",
    "n.a.",
    "true",
    "false",
];

const UNITS: [&str; 20] = [
    "kg", "g", "mg", "lb", "lbs", "km", "m", "cm", "mm", "ml", "mmhg", "years", "months", "days",
    "hours", "usd", "eur", "count", "number", "percent",
];

/// Maximum length in bytes of a caption.
const MAX_CAPTION_BYTES: usize = 80;

/// The kind of aggregate that a caption may name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Caption {
    /// "Total", "North Total", "Total for 2024".
    Total,
    /// "All wards", but also "Total knee replacement".
    Collective,
    /// "Mean" or "Average".
    Mean,
}

/// Classifies a cell as a caption. Registered datasets depend on which texts are [`Caption::Total`].
pub(super) fn caption(text: &str) -> Option<Caption> {
    if text.len() > MAX_CAPTION_BYTES {
        return None;
    }
    let mut buffer = [0; MAX_CAPTION_BYTES];
    let text = text.trim_matches([' ', ':', '*', '.', '-', '=']);
    let unicode;
    // Most cells are ASCII, and are lowered without an allocation.
    let text = if text.is_ascii() {
        let lowered = buffer.get_mut(..text.len())?;
        lowered.copy_from_slice(text.as_bytes());
        lowered.make_ascii_lowercase();
        std::str::from_utf8(lowered).ok()?
    } else {
        unicode = text.to_lowercase();
        &unicode
    };
    let (first, rest) = text.split_once([' ', ':', ',']).unwrap_or((text, ""));
    let is_qualified = matches!(first, "total" | "totals")
        && ["for ", "of ", "all ", "(", "- ", " "].iter().any(|start| rest.starts_with(start));
    let last = text.rsplit(' ').next().unwrap_or(text);
    let is_subtotal = first == "subtotal" || matches!(last, "total" | "subtotal");
    if is_qualified || is_subtotal || TOTALS.contains(&text) {
        Some(Caption::Total)
    } else if matches!(text, "mean" | "average") {
        Some(Caption::Mean)
    } else {
        COLLECTIVES.contains(&first).then_some(Caption::Collective)
    }
}

pub(super) fn count_words(text: &str) -> usize {
    text.split_whitespace().count()
}

/// Whether a text has the punctuation or the first word of a note: `* Provisional`, `Source: registry`, `---`.
pub(super) fn is_marked_as_note(text: &str) -> bool {
    let first = text.split([' ', ':', '.']).next().unwrap_or_default();
    let is_introduced = ["note", "notes", "source", "sources", "footnote", "footnotes"]
        .iter()
        .any(|word| first.eq_ignore_ascii_case(word));
    let has_symbol = text.starts_with(['*', '†', '‡', '§', '^', '#', '©']) && count_words(text) > 1;
    let is_sentence = text.ends_with(['.', ';']) && count_words(text) > 2;
    // SQL clients end an export with "(200 rows affected)".
    let is_row_count = text.starts_with('(') && text.split(' ').any(|word| word.starts_with("row"));
    let has_colon = text.ends_with(':') || text.contains(": ");
    is_introduced
        || has_symbol
        || is_sentence
        || is_row_count
        || has_colon
        || text.starts_with("---")
}

/// Whether a text is a note or a sentence rather than a name.
pub(super) fn is_prose(text: &str) -> bool {
    count_words(text) > 3 || is_marked_as_note(text)
}

/// Whether a text in a column of numbers stands for a number: `Suppressed`, `*`, `(X)`, `N`.
pub(super) fn is_placeholder(text: &str) -> bool {
    let code = text.trim_matches(['(', ')']);
    let is_code = code.len() <= 2 && code.bytes().all(|byte| byte.is_ascii_uppercase());
    let is_symbol = !text.chars().any(char::is_alphabetic) && !matches!(text, "%" | "$" | "€");
    is_code || is_symbol || text.starts_with('#') || is_listed(&PLACEHOLDERS, text)
}

/// Whether a text looks like a unit of measurement.
pub(super) fn is_unit(text: &str) -> bool {
    text.starts_with(['(', '['])
        || text.contains(['/', '%', '°', '$', '€'])
        || is_listed(&UNITS, text)
}

fn is_listed(list: &[&str], text: &str) -> bool {
    list.iter().any(|listed| listed.eq_ignore_ascii_case(text))
}
