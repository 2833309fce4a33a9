//! Tokenization by bytes, listed characters or a tokenizer file, and the splitting of tokens into windows.
//!
//! The result depends only on the specification and the given text.

use std::collections::HashMap;

use tributary_job::spec::{ChatPart, TextSpec, TokenizerSpec};

use crate::assets::Assets;
use crate::error::DataError;
use crate::language::token_file::{MarkedToken, PromptSegment, TextLayout, TokenizerFile};
use crate::language::truncation::prefix;

/// The bytes at the start of a text that decide whether it is mostly unknown tokens.
const JUDGED_BYTES: usize = 4096;

/// The value that fills a window after the end of its text.
pub const PADDING: f32 = -1.0;

/// Encodes an input-only token (one that the model reads but never predicts) as `-2 - token`. This value is distinct
/// from `PADDING` and exact in `f32`.
pub fn input_only_token(token: u32) -> f32 {
    PADDING - 1.0 - token as f32
}

/// Decodes a window value to its token and whether it can be a prediction target. Returns `None` if the value is not a
/// token of the vocabulary.
pub fn read_token(value: f32, vocabulary: usize) -> Option<(u32, bool)> {
    let is_target = value >= 0.0;
    let number = if is_target { value } else { PADDING - 1.0 - value };
    let is_token = number >= 0.0 && number.fract() == 0.0 && (number as usize) < vocabulary;
    is_token.then_some((number as u32, is_target))
}

/// Turns text into tokens.
#[derive(Debug)]
pub(crate) enum Tokenizer {
    /// Bytes of UTF-8.
    Bytes,
    /// The token ID of each listed character.
    Characters(HashMap<char, u32>),
    /// A Hugging Face `tokenizer.json`.
    File(Box<TokenizerFile>),
}

impl Tokenizer {
    /// Creates the tokenizer that the specification names.
    ///
    /// # Errors
    /// As [`TokenizerFile::open`].
    pub(crate) fn new(
        text: &TextSpec,
        layout: TextLayout,
        assets: &Assets,
    ) -> Result<Self, DataError> {
        Ok(match &text.tokenizer {
            TokenizerSpec::Bytes => Self::Bytes,
            TokenizerSpec::Characters { characters } => {
                Self::Characters(characters.chars().zip(0..).collect())
            }
            TokenizerSpec::File { sha256, vocabulary } => {
                let file = TokenizerFile::open((sha256, *vocabulary), text, layout, assets)?;
                Self::File(Box::new(file))
            }
        })
    }

    /// Returns the token before, between and after texts: a line feed or the end-of-text token.
    pub(crate) fn separator(&self) -> u32 {
        match self {
            Self::Characters(token_ids) => {
                token_ids.get(&'\n').copied().unwrap_or(token_ids.len() as u32)
            }
            Self::Bytes => u32::from(b'\n'),
            Self::File(file) => file.separator(),
        }
    }

    /// The special tokens before a text.
    pub(crate) fn leading_special_tokens(&self) -> &[u32] {
        match self {
            Self::File(file) => file.frame_tokens()[0],
            Self::Bytes | Self::Characters(_) => &[],
        }
    }

    /// The special tokens that begin each plain text and each of its windows. Empty for a job without
    /// [`TextSpec::tokenization`], whose texts may begin with the separator.
    pub(crate) fn start_tokens(&self, text: &TextSpec) -> &[u32] {
        if text.tokenization.is_some() { self.leading_special_tokens() } else { &[] }
    }

    /// As [`TokenizerFile::encode_parts`]. Returns `None` without a tokenizer file.
    pub(crate) fn encode_parts(&self, parts: &[ChatPart<'_>]) -> Option<Vec<MarkedToken>> {
        match self {
            Self::File(file) => file.encode_parts(parts),
            Self::Bytes | Self::Characters(_) => None,
        }
    }

    /// Splits template text into plain text and the special tokens that it names.
    pub(crate) fn split_template(&self, text: &str) -> Vec<PromptSegment> {
        match self {
            Self::File(file) => file.split_template(text),
            Self::Bytes | Self::Characters(_) => vec![PromptSegment::Text(text.to_owned())],
        }
    }

    /// Appends the tokens of template text, recognising special tokens by name.
    pub(crate) fn encode_template(&self, text: &str, out: &mut Vec<u32>) {
        for piece in self.split_template(text) {
            match piece {
                PromptSegment::Token(token) => out.push(token),
                PromptSegment::Text(text) => _ = self.encode(&text, out),
                PromptSegment::Cell(_) => {}
            }
        }
    }

    /// Returns whether the first word of a text is tokenized as if a space preceded it.
    pub(crate) fn adds_prefix_space(&self) -> bool {
        match self {
            Self::File(file) => file.adds_prefix_space(),
            Self::Bytes | Self::Characters(_) => false,
        }
    }

    /// Returns the mask token.
    fn mask(&self) -> u32 {
        match self {
            Self::Bytes => 256,
            // The ID follows those of the listed characters and the unknown-character token.
            Self::Characters(token_ids) => token_ids.len() as u32 + 1,
            Self::File(file) => file.mask(),
        }
    }

    /// Returns the number of tokens of a labelled text, if [`Self::encode`] may have truncated it.
    pub(crate) fn untruncated_len(&self, text: &str) -> Option<usize> {
        match self {
            Self::File(file) => file.untruncated_len(text),
            Self::Bytes | Self::Characters(_) => None,
        }
    }

    /// Whether at least half of the letters of a text became the unknown token among its `tokens`. Counting tokens would
    /// not do, because a single one may stand for a whole sentence in a script without spaces.
    pub(crate) fn is_mostly_unknown(&self, text: &str, tokens: &[u32]) -> bool {
        let start = prefix(text, JUDGED_BYTES);
        let (unknown, all) = match self {
            Self::Bytes => return false,
            Self::Characters(token_ids) => {
                let letters = || start.chars().filter(|character| character.is_alphabetic());
                (
                    letters().filter(|letter| !token_ids.contains_key(letter)).count(),
                    letters().count(),
                )
            }
            Self::File(file) => file.count_unknown_letters(start, tokens).unwrap_or_default(),
        };
        unknown > 0 && 2 * unknown >= all
    }

    /// Appends the tokens of a text. Returns false if tokenization fails.
    pub(crate) fn encode(&self, text: &str, out: &mut Vec<u32>) -> bool {
        match self {
            Self::Bytes => out.extend(text.bytes().map(u32::from)),
            Self::Characters(token_ids) => {
                let unknown_token = token_ids.len() as u32;
                out.extend(
                    text.chars().map(|c| token_ids.get(&c).copied().unwrap_or(unknown_token)),
                );
            }
            Self::File(file) => return file.encode(text, out),
        }
        true
    }
}

/// Cuts tokens into windows of `context + 1`: each token but the first is the label of exactly one position, and two
/// neighbouring windows share one token. The last window is padded with [`PADDING`].
pub(crate) fn windows(tokens: &[u32], context: usize, mut window: impl FnMut(&[f32])) {
    let mut row = Vec::with_capacity(context + 1);
    let mut start = 0;
    while start + 1 < tokens.len() {
        let end = tokens.len().min(start + context + 1);
        row.clear();
        row.extend(tokens[start..end].iter().map(|token| *token as f32));
        row.resize(context + 1, PADDING);
        window(&row);
        start += context;
    }
}

/// Builds windows of `context + 1` values for a model that needs start tokens.
///
/// Every window and every text begins with the start tokens, which are input-only, as transformers' overflowing tokens
/// do. Each token of a text is the label of exactly one position.
#[derive(Debug)]
pub(crate) struct StartedWindows {
    context: usize,
    separator: u32,
    start: Vec<f32>,
}

impl StartedWindows {
    /// Creates the window builder. Returns `None` if the job's texts have no start tokens.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if the start tokens would fill more than half of the context.
    pub(crate) fn new(text: &TextSpec, tokenizer: &Tokenizer) -> Result<Option<Self>, DataError> {
        let start: Vec<f32> =
            tokenizer.start_tokens(text).iter().copied().map(input_only_token).collect();
        let (context, count) = (text.context as usize, start.len());
        if 2 * count > context {
            let problem = format!(
                "adds {count} start tokens to each text, but the context length is {context}: raise data.text.context"
            );
            return Err(DataError::Tokenizer { problem });
        }
        Ok((count > 0).then(|| Self { context, separator: tokenizer.separator(), start }))
    }

    /// Splits tokens into windows. The input has a separator before, between and after its texts.
    pub(crate) fn split_into_windows(&self, tokens: &[u32], mut window: impl FnMut(&[f32])) {
        let width = self.context + 1;
        let mut row = Vec::with_capacity(width);
        let mut flush = |row: &mut Vec<f32>| {
            row.resize(width, PADDING);
            window(row);
            row.clear();
        };
        for (previous, token) in tokens.iter().zip(tokens.iter().skip(1)) {
            let begins_text = *previous == self.separator;
            let needed = if begins_text { self.start.len() + 1 } else { 1 };
            if row.len() + needed > width {
                flush(&mut row);
            }
            if row.is_empty() || begins_text {
                // A separator directly after the start tokens would teach the model to write empty texts.
                if *token == self.separator {
                    continue;
                }
                row.extend(&self.start);
            }
            row.push(*token as f32);
        }
        if !row.is_empty() {
            flush(&mut row);
        }
    }
}

/// Builds windows for a masked language model: `context` positions followed by the mask token's ID.
///
/// Each token is in exactly one window. The special tokens that the tokenizer puts around a text surround the text in
/// each window, within its `context` positions. These special tokens and the separators are input-only and never
/// replaced by the mask token ([`input_only_token`]).
#[derive(Debug)]
pub(crate) struct MaskedWindows {
    context: usize,
    separator: u32,
    mask: f32,
    /// The special tokens before and after each window's text.
    frame: [Vec<f32>; 2],
}

impl MaskedWindows {
    /// Creates the window builder for this tokenizer.
    ///
    /// # Errors
    /// [`DataError::Tokenizer`] if the context has no room for a text's own tokens.
    pub(crate) fn new(text: &TextSpec, tokenizer: &Tokenizer) -> Result<Self, DataError> {
        let context = text.context as usize;
        let frame_values = match tokenizer {
            Tokenizer::File(file) => file
                .frame_tokens()
                .map(|tokens| tokens.iter().map(|token| input_only_token(*token)).collect()),
            _ => [Vec::new(), Vec::new()],
        };
        let special_token_count = frame_values.iter().map(Vec::len).sum::<usize>();
        if special_token_count >= context {
            let problem = format!(
                "adds {special_token_count} special tokens to each text, but the context length is {context}"
            );
            return Err(DataError::Tokenizer { problem });
        }
        let (separator, mask) = (tokenizer.separator(), tokenizer.mask() as f32);
        Ok(Self { context, separator, mask, frame: frame_values })
    }

    /// Splits tokens into windows. The input has a separator before, between and after its texts.
    pub(crate) fn split_into_windows(&self, tokens: &[u32], mut window: impl FnMut(&[f32])) {
        let [before, after] = &self.frame;
        let text_tokens = tokens.get(1..tokens.len().saturating_sub(1)).unwrap_or_default();
        let mut row = Vec::with_capacity(self.context + 1);
        for part in text_tokens.chunks(self.context - before.len() - after.len()) {
            row.clear();
            row.extend_from_slice(before);
            row.extend(part.iter().map(|token| {
                if *token == self.separator { input_only_token(*token) } else { *token as f32 }
            }));
            row.extend_from_slice(after);
            row.resize(self.context, PADDING);
            row.push(self.mask);
            window(&row);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn text(context: u32, tokenizer: &TokenizerSpec, masked: bool) -> TextSpec {
        TextSpec {
            column: "t".into(),
            context,
            tokenizer: tokenizer.clone(),
            masked,
            prompt: None,
            end: None,
            pair: None,
            conversation: None,
            tokenization: None,
            omit_first_separator: false,
            prefers_answer: false,
            prefix: None,
            pair_prefix: None,
        }
    }

    #[test]
    fn bytes_encode_any_text_and_unlisted_characters_share_a_token() {
        let encode = |spec: &TokenizerSpec, words: &str| {
            let text = text(4, spec, false);
            let tokenizer = Tokenizer::new(&text, TextLayout::Windows, &Assets::none()).unwrap();
            let mut out = Vec::new();
            assert!(tokenizer.encode(words, &mut out));
            (out, tokenizer.separator())
        };
        assert_eq!(encode(&TokenizerSpec::Bytes, "aé"), (vec![97, 0xc3, 0xa9], 10));
        let listed = TokenizerSpec::Characters { characters: "ab\n".into() };
        // The unlisted `é` gets the unknown-character token 3, and the separator is the line feed, token 2.
        assert_eq!(encode(&listed, "abéb"), (vec![0, 1, 3, 1], 2));
        assert_eq!(listed.vocabulary(), 4);
    }

    #[test]
    fn masked_windows_hold_every_token_once_and_the_mask_last() {
        let listed = TokenizerSpec::Characters { characters: "ab\n".into() };
        for (spec, mask, separator) in [(&TokenizerSpec::Bytes, 256.0, 10), (&listed, 4.0, 2)] {
            let text = text(3, spec, true);
            assert_eq!(text.vocabulary(), mask as u32 + 1);
            let tokenizer = Tokenizer::new(&text, TextLayout::Windows, &Assets::none()).unwrap();
            let cutter = MaskedWindows::new(&text, &tokenizer).unwrap();
            let (mut rows, s) = (Vec::new(), separator);
            cutter.split_into_windows(&[s, 1, 0, s, 1, 1, s], |row| rows.push(row.to_vec()));
            let input_only_separator = -2.0 - separator as f32;
            assert_eq!(
                rows,
                [vec![1.0, 0.0, input_only_separator, mask], vec![1.0, 1.0, PADDING, mask]]
            );
            // An empty text has no window.
            cutter.split_into_windows(&[s, s], |_| panic!("an empty text must produce no window"));
            cutter
                .split_into_windows(&[], |_| panic!("an empty token list must produce no window"));
        }
    }

    proptest! {
        #[test]
        fn every_token_but_the_first_is_a_label_once(count in 0u32..60, context in 2usize..9) {
            let tokens: Vec<u32> = (0..count).collect();
            let mut labels = Vec::new();
            windows(&tokens, context, |row| {
                assert_eq!(row.len(), context + 1);
                for pair in row.windows(2).filter(|pair| pair[1] != PADDING) {
                    assert_eq!(pair[1], pair[0] + 1.0);
                    labels.push(pair[1] as u32);
                }
            });
            let expected: Vec<u32> = (1..count.max(1)).collect();
            prop_assert_eq!(labels, expected);
        }
    }
}
