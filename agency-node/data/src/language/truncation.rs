//! Truncation of a prompt and an answer that together exceed `context`, the model's context length in tokens.

/// The practical maximum of bytes per token. Text beyond `context * MAX_TOKEN_BYTES` bytes is not tokenized.
pub(crate) const MAX_TOKEN_BYTES: usize = 32;

/// The parts of a record that were truncated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Truncation {
    pub cuts_prompt: bool,
    pub cuts_answer: bool,
}

/// Returns the token limit for a prompt in a sequence of `context + 1` tokens: the space that the answer leaves, but at
/// least half of the sequence.
pub(crate) fn max_prompt_tokens(context: usize, answer_tokens: usize) -> usize {
    let row = context + 1;
    row.saturating_sub(answer_tokens.max(1)).max(row / 2)
}

/// Returns the longest prefix of `text` that has at most `bytes` bytes.
pub(crate) fn prefix(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Finds by bisection the greatest length up to `max` for which `fits` returns `true`. Returns 0 if there is none.
pub(crate) fn longest_fitting(max: usize, mut fits: impl FnMut(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, max);
    while low < high {
        let middle = (low + high).div_ceil(2);
        if fits(middle) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    low
}
