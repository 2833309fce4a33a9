//! Shows a record as the model sees it, by decoding the rows of tokens that training gets.
//!
//! A preview holds a record's text and exact counts. It is only for the data's owner, and must never be logged or sent.

mod sample;

use std::fmt;

use tributary_job::account::{Change, Fate};
use tributary_job::spec::{DataSpec, MAX_CONTEXT, TextSpec};
use tributary_value::terminal::printable;

use self::sample::Sample;
use crate::assets::Assets;
use crate::error::DataError;
use crate::language::conversation::Conversation;
use crate::language::detokenizer::Detokenizer;
use crate::language::text::read_table;
use crate::language::token_file::{TextLayout, TokenizerCache};
use crate::language::tokens::read_token;
use crate::source::Table;
use crate::table::bad_rows::{ReadMode, Skipped};
use crate::table::cells::TypedRow;
use crate::table::omissions::Omissions;
use crate::table::targets::OptionalColumnsTable;

/// Maximum number of spans that are displayed.
const MAX_SHOWN_SPANS: usize = 12;

/// The characters that are displayed at each end of a long span.
const SHOWN_CHARACTERS: usize = 160;

/// The length in tokens up to which a record is measured.
const MAX_MEASURED_TOKENS: usize = 1 << 20;

/// One record as the model sees it, and what the job cuts from the first rows of its table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preview {
    /// The first usable record, or the first window of a plain text. Empty if no row is usable.
    pub spans: Vec<Span>,
    /// The number of rows that were examined.
    pub rows: usize,
    /// The tokens of the usable rows before anything is cut.
    pub whole: TokenCounts,
    /// Those of them that the model reads in one round.
    pub kept: TokenCounts,
    /// Whether each round draws other windows, so that no token is cut for good.
    pub draws_windows: bool,
    /// The number of texts that became mostly unknown tokens.
    pub unknown_texts: usize,
    /// The rows that were skipped or altered.
    pub skipped: Skipped,
}

/// Consecutive tokens of which either all or none are learned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The decoded tokens, with special tokens by name.
    pub text: String,
    /// Whether the loss counts them.
    pub is_learned: bool,
}

/// Numbers of tokens.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TokenCounts {
    /// All tokens but padding.
    pub all: usize,
    /// The tokens that the loss counts.
    pub learned: usize,
}

/// Previews the first rows of a table. Returns `None` if the job reads no text.
///
/// # Errors
/// If the table cannot be read or lacks a column, or the job's tokenizer is not in `assets`.
pub fn preview(
    table: &mut dyn Table,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<Option<Preview>, DataError> {
    let Some(text) = &spec.text else { return Ok(None) };
    let table = &mut OptionalColumnsTable::new(table, spec);
    let (mut sample, _tokenizers) = (Sample::new(table), TokenizerCache::enable());
    let Tokenized { first, units, unknown_texts, skipped } =
        tokenize(&mut sample, spec, text, assets)?;
    let limit = spec.max_windows_per_text.map_or(usize::MAX, |windows| windows as usize);
    let kept = count_tokens(&units, limit);
    let whole = if skipped.cut_prompts + skipped.cut_answers + skipped.cut_texts > 0 {
        // A byte is at most one token. The rest is room for the template, and for the other half of a pair.
        let context = (2 * sample.max_row_bytes() + MAX_CONTEXT as usize).min(MAX_MEASURED_TOKENS);
        let uncut = TextSpec { context: context as u32, ..text.clone() };
        count_tokens(&tokenize(&mut sample, spec, &uncut, assets)?.units, usize::MAX)
    } else {
        count_tokens(&units, usize::MAX)
    };
    let layout = if spec.is_language_model() { TextLayout::Windows } else { TextLayout::SingleRow };
    let decoder = Detokenizer::with_layout(text, layout, assets)?.naming_special_tokens();
    let spans = decode_spans(&first, &decoder)?;
    Ok(Some(Preview {
        spans,
        rows: sample.row_count(),
        whole,
        kept,
        draws_windows: spec.has_documents(),
        unknown_texts,
        skipped,
    }))
}

/// Shows a cell before any job is known, with the part marked that a job on its column learns by default.
pub fn preview_cell(cell: &[u8], is_conversation: bool) -> String {
    let whole = |is_learned| Span { text: String::from_utf8_lossy(cell).into_owned(), is_learned };
    if !is_conversation {
        return format_spans(&[whole(true)]);
    }
    let Ok(conversation) = Conversation::parse(None, cell, true) else {
        return format_spans(&[whole(false)]);
    };
    let mut spans = Vec::new();
    for ((role, text), is_learned) in conversation.into_marked_messages() {
        let gap = if spans.is_empty() { "" } else { " " };
        spans.push(Span { text: format!("{gap}{}: ", role.name()), is_learned: false });
        spans.push(Span { text, is_learned });
    }
    format_spans(&spans)
}

impl Preview {
    /// Returns a heading and the record, or nothing if no row is usable.
    pub fn record_lines(&self) -> Vec<String> {
        if self.spans.is_empty() {
            return Vec::new();
        }
        let legend = if self.whole.learned > 0 { ", with the learned part in ⟦ ⟧" } else { "" };
        vec![format!("The first record as the model sees it{legend}:"), format_spans(&self.spans)]
    }

    /// Returns sentences on what is cut and skipped, which have no text of a record.
    pub fn summary(&self) -> Vec<String> {
        let Self { spans, rows, whole, kept, draws_windows, unknown_texts, skipped } = self;
        let cut = percent_cut(kept.all, whole.all);
        let outcome = if spans.is_empty() {
            "no record is usable".to_owned()
        } else if cut == 0 {
            format!("all {} tokens fit", whole.all)
        } else if *draws_windows {
            format!("a round leaves out {cut} % of the tokens; each round draws its windows anew")
        } else if whole.learned == 0 {
            format!("{cut} % of the tokens are cut")
        } else {
            let learned = percent_cut(kept.learned, whole.learned);
            format!("{cut} % of all tokens are cut, and {learned} % of those to learn")
        };
        let mut lines = vec![format!("In the first {rows} rows, {outcome}.")];
        lines.extend((*unknown_texts > 0).then(|| {
            format!(
                "{unknown_texts} of their texts become mostly unknown tokens, so the model cannot read them: choose a \
                 base model whose tokenizer knows their script, such as a multilingual one."
            )
        }));
        lines.extend(skipped.any().then(|| format!("These rows include {skipped}.")));
        lines
    }
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&[self.record_lines(), self.summary()].concat().join("\n  "))
    }
}

/// Writes the span on one line, without the middle of a long text.
impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut characters: Vec<char> = self.text.chars().collect();
        if characters.len() > 3 * SHOWN_CHARACTERS {
            let middle = SHOWN_CHARACTERS..characters.len() - SHOWN_CHARACTERS;
            let gap = format!("[… {} characters not shown …]", middle.len());
            characters.splice(middle, gap.chars());
        }
        let text = String::from_iter(characters)
            .replace('\n', "\\n")
            .replace('⟦', "[[")
            .replace('⟧', "]]");
        let text = printable(&text);
        if self.is_learned { write!(f, "⟦{text}⟧") } else { f.write_str(&text) }
    }
}

fn format_spans(spans: &[Span]) -> String {
    let record: String = spans.iter().take(MAX_SHOWN_SPANS).map(Span::to_string).collect();
    let rest = if spans.len() > MAX_SHOWN_SPANS { "[… further turns not shown]" } else { "" };
    format!("| {record}{rest}")
}

/// The tokenized rows of a sample.
struct Tokenized {
    /// The tokens of the first window, each with whether it is learned.
    first: Vec<(u32, bool)>,
    /// The size of each window of each record, text or person.
    units: Vec<Vec<TokenCounts>>,
    unknown_texts: usize,
    skipped: Skipped,
}

fn tokenize(
    sample: &mut Sample<'_>,
    spec: &DataSpec,
    text: &TextSpec,
    assets: &Assets,
) -> Result<Tokenized, DataError> {
    let (mut first, mut units) = (None, Vec::<Vec<TokenCounts>>::new());
    let (vocabulary, learns_tokens) = (text.vocabulary() as usize, spec.is_language_model());
    let mut unknown_texts = 0;
    let on_window = |window: &TypedRow| {
        let mut fates = window.changes.iter().map(|change| change.fate);
        if !window.continues && fates.any(|fate| fate == Fate::Changed(Change::UnknownTokens)) {
            unknown_texts += window.joined_rows.unwrap_or(1) as usize;
        }
        // A masked model's window ends with the ID of the mask token, and a decoder does not predict its first token.
        let values = window.plain.iter().take(text.context as usize + usize::from(!text.masked));
        let tokens: Vec<(u32, bool)> = values
            .map_while(|value| read_token(*value, vocabulary))
            .enumerate()
            .map(|(at, (token, is_target))| {
                (token, is_target && learns_tokens && (text.masked || at > 0))
            })
            .collect();
        let learned = tokens.iter().filter(|(_, is_learned)| *is_learned).count();
        let counts = TokenCounts { all: tokens.len(), learned };
        match units.last_mut().filter(|_| window.continues) {
            Some(unit) => unit.push(counts),
            None => units.push(vec![counts]),
        }
        first.get_or_insert(tokens);
        true
    };
    let mode = (ReadMode::Tolerant, usize::MAX);
    let skipped =
        read_table(sample, spec, text, mode, assets, &mut Omissions::default(), on_window)?;
    Ok(Tokenized { first: first.unwrap_or_default(), units, unknown_texts, skipped })
}

/// Returns the expected tokens in a random draw of at most `limit` windows of each unit.
fn count_tokens(units: &[Vec<TokenCounts>], limit: usize) -> TokenCounts {
    let mut total = TokenCounts::default();
    for windows in units {
        let drawn = |tokens: usize| tokens * windows.len().min(limit) / windows.len();
        total.all += drawn(windows.iter().map(|window| window.all).sum());
        total.learned += drawn(windows.iter().map(|window| window.learned).sum());
    }
    total
}

/// Rounds up, so that 0 means that nothing is cut.
fn percent_cut(kept: usize, whole: usize) -> usize {
    (100 * whole.saturating_sub(kept)).div_ceil(whole.max(1))
}

fn decode_spans(tokens: &[(u32, bool)], decoder: &Detokenizer) -> Result<Vec<Span>, DataError> {
    let (mut spans, mut previous) = (Vec::new(), Vec::new());
    for run in tokens.chunk_by(|a, b| a.1 == b.1) {
        let ids: Vec<u32> = run.iter().map(|(token, _)| *token).collect();
        // On its own, a span would lose the space before its first word.
        let both = decoder.decode(&[previous.as_slice(), ids.as_slice()].concat())?;
        let text = match both.strip_prefix(&decoder.decode(&previous)?) {
            Some(text) => text.to_owned(),
            None => decoder.decode(&ids)?,
        };
        spans.push(Span { text, is_learned: run[0].1 });
        previous = ids;
    }
    Ok(spans)
}

#[cfg(test)]
mod tests;
