//! Finds the clauses of a message that name a command, a command-line option or a setting.

/// The beginnings of quoted commands and sections, and other signs of a setting.
const SIGNS: [&str; 10] = [
    "`tributary",
    "`systemctl",
    "`agency-node",
    "`aggregator ",
    "`simulate",
    "`[",
    " = \"",
    " = true",
    " = false",
    "` in the policy",
];

/// The sections of the settings files and of a job file.
const SECTIONS: [&str; 10] = [
    "approval",
    "desk",
    "portal",
    "sign_in",
    "data",
    "model",
    "training",
    "privacy",
    "evaluation",
    "secure_aggregation",
];

/// Extensions that make a word such as `model.safetensors` a file's name instead of a setting's.
const EXTENSIONS: [&str; 7] = ["safetensors", "json", "jsonl", "csv", "parquet", "xlsx", "zip"];

/// What separates clauses. After the first three, a clause does not depend on the one before.
const SEPARATORS: [&str; 6] = [". ", "\n", "; ", ": ", ", and ", ", or "];
const INDEPENDENT_SEPARATORS: usize = 3;

/// Returns `text` without the parentheses and clauses that name a command, an option or a setting. The result is empty
/// if every clause does.
pub fn without_commands(text: &str) -> String {
    if !is_technical(text) {
        return text.to_owned();
    }
    let (mut plain, mut is_dropping, mut ends_sentence) = (String::new(), false, false);
    for (separator, clause) in split(&without_technical_brackets(text)) {
        let is_independent =
            SEPARATORS.iter().take(INDEPENDENT_SEPARATORS).any(|one| *one == separator);
        is_dropping = is_technical(clause) || (is_dropping && !is_independent);
        ends_sentence |= separator == ". ";
        if !is_dropping {
            if !plain.is_empty() {
                plain += if ends_sentence { ". " } else { separator };
            }
            plain += clause;
            ends_sentence = false;
        }
    }
    if text.ends_with('.') && !plain.is_empty() && !plain.ends_with('.') {
        plain.push('.');
    }
    plain
}

/// Whether a text names a command, an option or a setting outside double quotes, which hold names and values of data.
fn is_technical(text: &str) -> bool {
    let text = text.split('"').step_by(2).collect::<Vec<_>>().join("\"\"");
    let is_edge = |letter: char| "()`,;:.'".contains(letter);
    let words: Vec<&str> = text.split_whitespace().map(|word| word.trim_matches(is_edge)).collect();
    // A name with an underscore is usually a column, except in these phrases of the policy's refusals.
    let is_unset =
        |three: &[&str]| matches!(three, ["not", "set" | "in", name] if name.contains('_'));
    SIGNS.iter().any(|sign| text.contains(sign))
        || words.iter().any(|word| is_option(word) || is_setting(word))
        || words.windows(3).any(is_unset)
}

fn is_option(word: &str) -> bool {
    let name = word.trim_start_matches('[').strip_prefix("--");
    name.is_some_and(|name| name.starts_with(|letter: char| letter.is_ascii_lowercase()))
}

fn is_setting(word: &str) -> bool {
    if let Some(section) = word.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return SECTIONS.contains(&section);
    }
    let is_key = |key: &str| {
        key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
            && !EXTENSIONS.contains(&key)
    };
    word.ends_with(".toml")
        || word.split_once('.').is_some_and(|(name, key)| SECTIONS.contains(&name) && is_key(key))
}

fn without_technical_brackets(text: &str) -> String {
    let mut text = text.to_owned();
    for (open, close) in [(" (", ')'), (" [", ']')] {
        let mut pieces = text.split(open);
        let mut kept = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            match piece.split_once(close).filter(|(inside, _)| is_technical(inside)) {
                Some((_, rest)) => kept.push_str(rest),
                None => kept.extend([open, piece]),
            }
        }
        text = kept;
    }
    text
}

/// Splits a text into clauses, each with the separator before it. Quotes and parentheses are not split.
fn split(text: &str) -> Vec<(&'static str, &str)> {
    let (mut clauses, mut before, mut start) = (Vec::new(), "", 0);
    let (mut quote, mut depth) = (None, 0_usize);
    for (at, letter) in text.char_indices() {
        match (quote, letter) {
            (Some(open), _) => quote = quote.filter(|_| letter != open),
            (None, '"' | '`') => quote = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            (None, _) if depth == 0 && at >= start => {
                let (head, rest) = text.split_at(at);
                if let Some(separator) = SEPARATORS.into_iter().find(|one| rest.starts_with(one)) {
                    clauses.push((before, head.split_at(start).1));
                    (before, start) = (separator, at + separator.len());
                }
            }
            (None, _) => {}
        }
    }
    clauses.push((before, text.split_at(start).1));
    clauses
}
