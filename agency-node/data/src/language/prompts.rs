//! Encodes prompt and answer pairs. The model receives the prompt as input, but the loss covers only the answer.
//!
//! Special tokens are recognised only in the job's template; in a cell, the name of a special token is treated as plain
//! text. The tokens of a record depend only on that record's row of the table.

use tributary_job::spec::{PromptPart, TextSpec, Tokenization};

use crate::language::token_file::PromptSegment;
use crate::language::tokens::{PADDING, Tokenizer, input_only_token};
use crate::language::truncation::{
    MAX_TOKEN_BYTES, Truncation, longest_fitting, max_prompt_tokens, prefix,
};
use crate::language::whole_prompt::{WholePrompt, encode_end};
use crate::source::{Cell, Row};
use crate::table::bad_rows::RowProblem;

/// Encodes rows with a job's prompt template and end marker.
#[derive(Debug)]
pub(crate) struct AnswerEncoder {
    context: usize,
    prompt: Vec<PromptSegment>,
    /// With [`TextSpec::tokenization`], the prompt is tokenized as one text. `prompt` then serves only the rows for
    /// which that fails.
    whole: Option<WholePrompt>,
    /// The start tokens of an answer that is a text of its own.
    answer_start: Vec<u32>,
    /// The prompt's trailing space, which is moved to the start of the answer because tokenizers attach a space to the
    /// word that follows. Empty if the prompt has no trailing space, or if the tokenizer adds the space itself.
    space: &'static str,
    end_tokens: Vec<u32>,
    /// Whether the prompt of an overlong record may be cut to a single token, to keep more of the answer. See
    /// [`TextSpec::prefers_answer`].
    prefers_answer: bool,
}

impl AnswerEncoder {
    /// Creates the encoder for a job whose rows have these columns.
    pub(crate) fn new(text: &TextSpec, tokenizer: &Tokenizer, columns: &[String]) -> Self {
        let to_segments = |part| match part {
            PromptPart::Text(text) => tokenizer.split_template(text),
            PromptPart::Column(name) => columns
                .iter()
                .position(|column| column == name)
                .map(PromptSegment::Cell)
                .into_iter()
                .collect(),
        };
        let mut prompt: Vec<PromptSegment> =
            text.prompt_parts().into_iter().flat_map(to_segments).collect();
        let whole = WholePrompt::new(text, tokenizer, columns);
        // Add the tokenizer's leading special tokens, because they will also be present at inference time.
        let start = match (&whole, prompt.first()) {
            (Some(whole), _) => whole.start_tokens(),
            (None, Some(PromptSegment::Token(_))) => &[],
            (None, _) => tokenizer.leading_special_tokens(),
        };
        prompt.splice(0..0, start.iter().copied().map(PromptSegment::Token));
        let (mut space, mut answer_start) = ("", Vec::new());
        if text.tokenization == Some(Tokenization::Seq2seq) {
            let closing = whole.iter().flat_map(WholePrompt::closing_tokens);
            prompt.extend(closing.copied().map(PromptSegment::Token));
            answer_start.extend(tokenizer.leading_special_tokens());
        } else if let Some(PromptSegment::Text(last)) = prompt.last_mut()
            && last.ends_with(' ')
        {
            last.pop();
            space = if tokenizer.adds_prefix_space() { "" } else { " " };
        }
        let end = match text.end.as_ref().filter(|_| !text.has_own_separator()) {
            None => vec![tokenizer.separator()],
            Some(end) => {
                whole.as_ref().and_then(|_| encode_end(end, tokenizer)).unwrap_or_else(|| {
                    let mut tokens = Vec::new();
                    tokenizer.encode_template(end, &mut tokens);
                    tokens
                })
            }
        };
        Self {
            context: text.context as usize,
            prompt,
            whole,
            answer_start,
            space,
            end_tokens: end,
            prefers_answer: text.prefers_answer,
        }
    }

    /// Returns the maximum bytes of a cell to tokenize. Anything longer would be truncated anyway.
    fn max_cell_bytes(&self) -> usize {
        self.context.saturating_mul(MAX_TOKEN_BYTES)
    }

    /// Returns the end marker, which follows each answer and counts towards the loss.
    pub(crate) fn end_tokens(&self) -> &[u32] {
        &self.end_tokens
    }

    /// Tokenizes a row's prompt. The result is never empty, because the answer's first token needs a predecessor.
    pub(crate) fn prompt_tokens(
        &self,
        row: &Row,
        tokenizer: &Tokenizer,
    ) -> Result<Vec<u32>, RowProblem> {
        self.encode_prompt(row, self.max_cell_bytes(), tokenizer)
    }

    /// Like [`Self::prompt_tokens`], with at most `max_bytes` of each cell: its last bytes if `prefers_answer` is set,
    /// and its first bytes otherwise. The text between two special tokens is tokenized as a whole.
    pub(crate) fn encode_prompt(
        &self,
        row: &Row,
        max_bytes: usize,
        tokenizer: &Tokenizer,
    ) -> Result<Vec<u32>, RowProblem> {
        if let Some(tokens) =
            self.whole.as_ref().and_then(|whole| whole.encode(row, max_bytes, tokenizer))
        {
            return Ok(tokens);
        }
        let (mut out, mut text, mut scratch) = (Vec::new(), String::new(), Vec::new());
        for piece in &self.prompt {
            match piece {
                PromptSegment::Text(part) => text += part,
                PromptSegment::Cell(at) => {
                    let cell = untrimmed_cell(row, *at, &mut scratch)?;
                    text += if self.prefers_answer {
                        &cell[cell.ceil_char_boundary(cell.len().saturating_sub(max_bytes))..]
                    } else {
                        prefix(cell, max_bytes)
                    };
                }
                PromptSegment::Token(token) => {
                    tokenizer.encode(&std::mem::take(&mut text), &mut out);
                    out.push(*token);
                }
            }
        }
        if !text.is_empty() {
            tokenizer.encode(&text, &mut out);
        }
        if out.is_empty() {
            out.push(tokenizer.separator());
        }
        Ok(out)
    }

    /// Writes the `context + 1` token values of the row's prompt and answer to `out`. Returns `None` if the answer has
    /// no tokens.
    ///
    /// A prompt that is too long keeps the template's text, and its longest cells are truncated. With `prefers_answer`,
    /// the prompt loses its first tokens instead.
    pub(crate) fn encode(
        &self,
        row: &Row,
        answer: &str,
        tokenizer: &Tokenizer,
        out: &mut Vec<f32>,
    ) -> Result<Option<Truncation>, RowProblem> {
        let mut prompt = self.prompt_tokens(row, tokenizer)?;
        let max_bytes = self.max_cell_bytes();
        let answer = prefix(answer, max_bytes);
        let in_context = self.whole.as_ref().and_then(|whole| {
            let both = whole.encode_with_answer(row, max_bytes, answer, tokenizer)?;
            // If a token spans the boundary, the prompt keeps the tokens that it will have at inference time.
            Some(both.strip_prefix(prompt.as_slice())?.to_vec())
        });
        let mut answer_tokens = in_context.unwrap_or_else(|| {
            let mut tokens = Vec::new();
            tokenizer.encode(&format!("{}{answer}", self.space), &mut tokens);
            tokens
        });
        if answer.is_empty() || answer_tokens.is_empty() {
            return Ok(None);
        }
        answer_tokens.splice(0..0, self.answer_start.iter().copied());
        answer_tokens.extend(&self.end_tokens);
        let prompt_limit = if self.prefers_answer {
            self.context + 1 - answer_tokens.len().min(self.context)
        } else {
            max_prompt_tokens(self.context, answer_tokens.len())
        };
        let cuts_prompt = prompt.len() > prompt_limit;
        if cuts_prompt && !self.prefers_answer {
            let shortened = |bytes| self.encode_prompt(row, bytes, tokenizer);
            let fits = |bytes| shortened(bytes).is_ok_and(|prompt| prompt.len() <= prompt_limit);
            // If the template leaves no room for the cells, `bytes` is 0. The cells are then not shortened, and only
            // the prompt's last tokens are kept.
            let bytes = longest_fitting(self.max_cell_bytes(), fits);
            if bytes > 0 {
                prompt = shortened(bytes)?;
            }
        }
        let start =
            self.whole.as_ref().map_or(0, |whole| whole.start_tokens().len()).min(prompt_limit);
        let excess = prompt.len().saturating_sub(prompt_limit);
        let kept = prompt.iter().take(start).chain(prompt.iter().skip(start + excess));
        out.clear();
        out.extend(kept.map(|token| input_only_token(*token)));
        out.extend(answer_tokens.iter().map(|token| *token as f32));
        let cuts_answer = out.len() > self.context + 1;
        out.resize(self.context + 1, PADDING);
        Ok(Some(Truncation { cuts_prompt, cuts_answer }))
    }
}

/// Returns a cell's untrimmed text. A numeric cell is formatted as text.
pub(crate) fn untrimmed_cell<'a>(
    row: &'a Row,
    at: usize,
    scratch: &'a mut Vec<u8>,
) -> Result<&'a str, RowProblem> {
    let bytes = match row.cell(at) {
        Cell::Text(_) => row.untrimmed_text(at),
        cell => cell.text(scratch),
    };
    std::str::from_utf8(bytes).map_err(|_| RowProblem::NotUtf8)
}

#[cfg(test)]
pub(super) mod tests {
    use tributary_job::Normalisation;
    use tributary_job::spec::{DataSpec, LabelSpec, TokenizerSpec};

    use super::*;
    use crate::Dataset;

    /// Renders a row of byte tokens as text, with input-only tokens in upper case and padding as `_`.
    pub(in crate::language) fn render_tokens(row: &[f32]) -> String {
        let letter = |v: &f32| match *v {
            PADDING => '_',
            v if v < 0.0 => char::from((-2.0 - v) as u8).to_ascii_uppercase(),
            v => char::from(v as u8),
        };
        row.iter().map(letter).collect()
    }

    fn read(prompt: &str, context: u32, table: &str) -> (Vec<String>, crate::Skipped) {
        read_with_truncation_rule(prompt, context, table, false)
    }

    fn read_with_truncation_rule(
        prompt: &str,
        context: u32,
        table: &str,
        prefers_answer: bool,
    ) -> (Vec<String>, crate::Skipped) {
        let spec = DataSpec {
            text: Some(TextSpec {
                prefix: None,
                pair_prefix: None,
                column: "answer".into(),
                context,
                tokenizer: TokenizerSpec::Bytes,
                masked: false,
                prompt: Some(prompt.into()),
                end: None,
                pair: None,
                conversation: None,
                tokenization: None,
                omit_first_separator: false,
                prefers_answer,
            }),
            ..DataSpec::new(LabelSpec::next_token(), Vec::new())
        };
        let (data, skipped) = Dataset::read_tolerant(table.as_bytes(), &spec).unwrap();
        let (all, mut out): (Vec<u32>, _) = ((0..data.len() as u32).collect(), Vec::new());
        data.features(&all, &Normalisation::identity(0), &mut out);
        (out.chunks(data.input_width()).map(render_tokens).collect(), skipped)
    }

    #[test]
    fn answer_tokens_are_targets_and_prompt_tokens_are_input_only() {
        let table = "ask,answer,who\nhow,so,me\n1.50,x,you\n,alone,\nwhy,,us\n";
        let (rows, skipped) = read("{who}: {ask}? ", 14, table);
        assert_eq!(rows, ["ME: HOW? so\n___", "YOU: 1.50? x\n__", ": ? alone\n_____"]);
        assert_eq!(skipped.empty_texts, 1);
        assert_eq!(read("", 6, table).0, ["\nso\n___", "\nx\n____", "\nalone\n"]);
    }

    #[test]
    fn truncation_preserves_short_prompts_and_the_template_text() {
        let table = "who,ask,answer\nme,abcdefghijklmno,yes\nme,ab,a very long answer\nme,ab,no\n\
                     me,abcdefghijklmno,a very long answer\n";
        let (rows, skipped) = read("<{who}:{ask}>", 15, table);
        let expected =
            ["<ME:ABCDEFG>yes\n", "<ME:AB>a very lo", "<ME:AB>no\n______", "<ME:ABC>a very l"];
        assert_eq!(rows, expected);
        assert_eq!((skipped.cut_prompts, skipped.cut_answers), (2, 2));
    }

    /// These jobs set `prefers_answer`, which is the last argument of `read_with_truncation_rule`.
    #[test]
    fn jobs_before_manifest_version_13_truncate_the_prompt_first() {
        let table = "ask,answer\nabcdefgh,yes\nab,a long answer\nab,no\n";
        let (rows, _) = read_with_truncation_rule("{ask}", 8, table, true);
        assert_eq!(rows, ["DEFGHyes\n", "Ba long a", "ABno\n____"]);
    }
}
