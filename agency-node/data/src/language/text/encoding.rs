//! Tokenizes one labelled text, and notes what the model cannot read of it. The result depends on that text alone.

use tributary_job::account::Change;
use tributary_job::spec::{RowCause, RowOutcome, TextSpec};
use tributary_value::matching::is_missing;

use crate::language::tokens::Tokenizer;
use crate::language::truncation::{MAX_TOKEN_BYTES, prefix};

/// The bytes of a text that are tokenized even for a short context. A tokenizer needs over a hundred times as much memory.
const MIN_TOKENIZED_BYTES: usize = 1 << 17;

/// Returns the tokens of a labelled text, and the number of those that were cut, which is an estimate for a very long text.
/// `changes` gets the cut, and whether the tokens are mostly unknown. A blank text has no tokens.
pub(super) fn encode_labelled(
    tokenizer: &Tokenizer,
    text: &TextSpec,
    (cell, cause): (&str, RowCause),
    changes: &mut Vec<RowOutcome>,
) -> (Vec<u32>, u64) {
    let (limit, mut tokens) = (text.max_tokens() as usize, Vec::new());
    let start = prefix(cell, MIN_TOKENIZED_BYTES.max(limit * MAX_TOKEN_BYTES));
    let prompt = if cause == RowCause::Pair { &text.pair_prefix } else { &text.prefix };
    let prompted = prompt.as_ref().map(|prompt| format!("{prompt}{start}"));
    let input = prompted.as_deref().unwrap_or(start);
    if cell.trim().is_empty() || !tokenizer.encode(input, &mut tokens) {
        return (Vec::new(), 0);
    }
    let length = (tokens.len() >= limit).then(|| tokenizer.untruncated_len(input)).flatten();
    let length = length.unwrap_or(tokens.len());
    let untokenized = ((cell.len() - start.len()) * length).div_ceil(start.len());
    let excess = length.saturating_sub(limit) + untokenized;
    changes.extend((excess > 0).then_some(RowOutcome::changed(Change::Cut, cause)));
    tokens.truncate(limit);
    if tokenizer.is_mostly_unknown(start, &tokens) {
        changes.push(RowOutcome::changed(Change::UnknownTokens, cause));
    }
    (tokens, excess as u64)
}

/// Whether a text is a marker for a missing value, or has no letter or digit.
pub(super) fn says_nothing(cell: &str) -> bool {
    is_missing(cell.trim().as_bytes()) || !cell.chars().any(char::is_alphanumeric)
}
