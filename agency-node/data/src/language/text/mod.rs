//! Reads a text column as token windows.
//!
//! Strict reading reports the first error to the local user. Tolerant reading, which a node uses for jobs, skips only
//! the invalid row. The windows of a row or person depend only on that row or person, so adding or removing a privacy
//! unit does not change another unit's windows.

mod encoding;
mod with_features;

use std::collections::{BTreeSet, HashMap};

use tributary_job::account::{Change, Omission};
use tributary_job::plan::max_documents_per_node;
use tributary_job::spec::{DataSpec, RowCause, RowOutcome, TextSpec};

use self::encoding::{encode_labelled, says_nothing};
use crate::assets::Assets;
use crate::error::DataError;
use crate::holdout::{ContentHash, IdentityHash};
use crate::identifier::{IdentifierRule, PersonKey};
use crate::language::conversation::{Conversation, ConversationEncoder, parse_messages};
use crate::language::marks::SpecialNames;
use crate::language::prompts::{AnswerEncoder, untrimmed_cell};
use crate::language::token_file::TextLayout;
use crate::language::tokens::{
    MaskedWindows, PADDING, StartedWindows, Tokenizer, input_only_token, windows,
};
use crate::language::truncation::Truncation;
use crate::source::names::{push_column, push_unique_column};
use crate::source::{Row, Table};
use crate::table::bad_rows::{ReadMode, RowProblem, Skipped};
use crate::table::cells::TypedRow;
use crate::table::classes::Classes;
use crate::table::groups::GroupColumns;
use crate::table::omissions::{KeyColumns, Omissions};
use crate::table::targets::TargetColumns;

/// Maximum number of windows of any table, because their indices have 32 bits. They would take over 50 GB of memory.
const MAX_INDEXED_WINDOWS: usize = 1 << 31;

/// The outcome of a text that becomes mostly unknown tokens.
const UNKNOWN_TEXT: RowOutcome = RowOutcome::changed(Change::UnknownTokens, RowCause::Text);

/// Reads a table and calls `window` for each window (in [`TypedRow::plain`], with its person) until the callback has
/// accepted `limit` of them. A person's windows are consecutive, and persons are ordered by their first row. Labelled
/// texts, prompts with answers, and conversations are instead passed to `window` in file order, as one window each.
///
/// If the job [keeps all windows](DataSpec::keeps_all_windows), the first [`max_documents_per_node`] documents are exempt
/// from `limit`. The result thus has at most `limit` windows, or at most that many documents.
pub(crate) fn read_table(
    table: &mut dyn Table,
    spec: &DataSpec,
    text: &TextSpec,
    (mode, limit): (ReadMode, usize),
    assets: &Assets,
    omissions: &mut Omissions,
    mut window: impl FnMut(&TypedRow) -> bool,
) -> Result<Skipped, DataError> {
    if spec.has_text_and_features() {
        return with_features::read_table(
            table,
            spec,
            text,
            (mode, limit),
            assets,
            omissions,
            window,
        );
    }
    let reader = Reader::resolve(table, spec, text, assets)?;
    let (cells, skipped) = Default::default();
    let mut out = WindowSink {
        on_window: &mut window,
        limit,
        exempt_texts: if spec.keeps_all_windows() { max_documents_per_node(spec) } else { 0 },
        texts: 0,
        kept: 0,
        cells,
        skipped,
        omissions,
    };
    let label = reader.label.as_ref().map(|(at, _)| *at);
    let key_columns = KeyColumns { person: reader.person, label, label_time: None };
    let (mut row, mut persons) = (Row::default(), PersonTexts::new(table.identifier_rule()));
    let mut first_malformed = None;
    while table.next(&mut row)? {
        out.omissions.read += 1;
        out.cells.changes.clear();
        if spec.secret_split && spec.key_column.is_none() && row.defect().is_none() {
            out.cells.cell_hash = ContentHash::digest_row(&row);
        }
        let result = reader.read(&row, &mut persons, &mut out);
        if let Err(problem) = result {
            out.omissions.add_problem(problem, &row, key_columns, spec);
        }
        match result {
            Ok(true) => {}
            Ok(false) => {
                out.skipped.empty_texts += 1;
                out.omissions.labelled_blanks += u64::from(reader.has_label(&row, &mut out.cells));
                let outcome = RowOutcome::left_out(Omission::Missing, RowCause::Text);
                out.omissions.add_row(outcome, &row, reader.person);
            }
            // Real conversation datasets contain some unusable rows, so even strict reading (used by simulations)
            // skips them, as a node does.
            Err(problem @ (RowProblem::Conversation(_) | RowProblem::SpecialToken))
                if mode == ReadMode::Strict =>
            {
                first_malformed.get_or_insert((row.line(), problem));
                out.skipped.count(problem);
            }
            Err(problem) if mode == ReadMode::Strict && problem != RowProblem::MissingKey => {
                return Err(problem.error(row.line(), spec));
            }
            Err(problem) => out.skipped.count(problem),
        }
    }
    for JoinedTexts { person, other_spellings, rows, unknown_rows, tokens } in persons.texts {
        out.cells.other_spellings = other_spellings;
        (out.cells.person, out.cells.joined_rows) = (person, Some(rows));
        out.cells.changes.clear();
        if spec.person_limit().is_some_and(|limit| reader.count_windows(&tokens) > limit as usize) {
            out.cells.changes.push(RowOutcome::changed(Change::Cut, RowCause::Text));
        }
        out.cells
            .changes
            .extend((text.masked && unknown_rows >= rows.div_ceil(2)).then_some(UNKNOWN_TEXT));
        reader.emit_windows(tokens, &mut out);
    }
    if let Some((line, problem)) = first_malformed.filter(|_| out.kept == 0) {
        return Err(problem.error(line, spec));
    }
    mode.finish(out.kept, limit, out.skipped)
}

/// The resolved columns of a specification in one table, and the encoders for its texts. Each `usize` is an index into
/// the selected columns, of which column 0 is the text.
struct Reader<'a> {
    text: &'a TextSpec,
    person: Option<usize>,
    identity_hash: IdentityHash,
    key: Option<usize>,
    label: Option<(usize, Classes)>,
    groups: GroupColumns<'a>,
    /// The column with the second text of a text pair.
    pair: Option<usize>,
    targets: Option<TargetColumns>,
    tokenizer: Tokenizer,
    answers: Option<AnswerEncoder>,
    conversations: Option<ConversationEncoder>,
    /// The column with the leading messages of a conversation, if they have their own column.
    prompt_messages: Option<usize>,
    /// The columns of the prompt.
    prompt_columns: Vec<usize>,
    special_names: SpecialNames,
    /// See [`DataSpec::text_marks`].
    honours_marks: bool,
    /// The window builder for a masked language model.
    masked: Option<MaskedWindows>,
    /// The window builder for a decoder that needs start tokens.
    started: Option<StartedWindows>,
}

impl<'a> Reader<'a> {
    fn resolve(
        table: &mut dyn Table,
        spec: &'a DataSpec,
        text: &'a TextSpec,
        assets: &Assets,
    ) -> Result<Self, DataError> {
        // Column order: text, person, label, groups, second text of a pair, prompt columns, key.
        let mut columns = vec![text.column.clone()];
        let person = spec.person_column.as_ref().map(|column| push_column(&mut columns, column));
        let label = spec.has_single_label().then(|| push_column(&mut columns, &spec.label.column));
        let label = label.map(|at| (at, Classes::new(spec)));
        let groups = GroupColumns::new(&spec.groups, &mut columns);
        let pair = text.pair.as_ref().map(|pair| push_column(&mut columns, pair));
        let prompt_columns =
            text.prompt_columns().map(|column| push_unique_column(&mut columns, column)).collect();
        let prompt_messages =
            text.prompt_messages().map(|column| push_unique_column(&mut columns, column));
        let key = spec.record_key().map(|column| push_unique_column(&mut columns, column));
        let targets = spec.label.has_targets().then(|| TargetColumns::new(spec, &mut columns));
        table.select(&columns)?;
        let layout = if spec.has_label() { TextLayout::SingleRow } else { TextLayout::Windows };
        let tokenizer = Tokenizer::new(text, layout, assets)?;
        let answers = text.has_answers().then(|| AnswerEncoder::new(text, &tokenizer, &columns));
        let masked = text.masked.then(|| MaskedWindows::new(text, &tokenizer)).transpose()?;
        let started = StartedWindows::new(text, &tokenizer)?;
        let conversations = ConversationEncoder::from_spec(text, &tokenizer);
        let special_names = if spec.may_have_text_marks() {
            SpecialNames::new(text, &tokenizer)
        } else {
            SpecialNames::default()
        };
        Ok(Self {
            text,
            person,
            identity_hash: IdentityHash::from_spec(spec),
            key,
            label,
            targets,
            groups,
            pair,
            tokenizer,
            answers,
            conversations,
            prompt_messages,
            prompt_columns,
            special_names,
            honours_marks: spec.honours_text_marks(),
            masked,
            started,
        })
    }

    /// Emits a row's windows, or appends its text to those of its person. Returns whether the row has a text.
    fn read(
        &self,
        row: &Row,
        persons: &mut PersonTexts,
        out: &mut WindowSink<'_>,
    ) -> Result<bool, RowProblem> {
        if let Some(defect) = row.defect() {
            return Err(RowProblem::Defect(defect));
        }
        let (mut text_buffer, mut scratch) = (Vec::new(), Vec::new());
        let cell = untrimmed_cell(row, 0, &mut text_buffer)?;
        if let Some(at) = self.person {
            if !row.is_valid_identifier(at) {
                return Err(RowProblem::MissingPersonId);
            }
            out.cells.person = row.cell(at).text(&mut scratch).to_vec();
        }
        if let Some(at) = self.key {
            out.cells.cell_hash =
                self.identity_hash.digest_at(row, at).ok_or(RowProblem::MissingKey)?;
        }
        let json = row.list(0).unwrap_or(cell.trim().as_bytes());
        if let Some(conversations) = self.conversations.as_ref().filter(|_| !json.is_empty()) {
            let prompt = match self.prompt_messages {
                Some(at) => Some(match row.list(at) {
                    Some(list) => list,
                    None => untrimmed_cell(row, at, &mut scratch)?.as_bytes(),
                }),
                None => None,
            };
            let mut conversation = Conversation::parse(prompt, json, self.honours_marks)
                .map_err(RowProblem::Conversation)?;
            if self.honours_marks {
                conversation.remove_frames(&self.special_names);
            }
            if conversation.has_ignored_weight || conversation.has_any(&self.special_names) {
                self.refuse_or_count_mark(out)?;
            }
            let truncation =
                conversations.encode(conversation, &self.tokenizer, &mut out.cells.plain);
            out.push_counting_truncation(truncation.map_err(RowProblem::Conversation)?);
            return Ok(true);
        }
        if json.starts_with(b"[{") && parse_messages(json).is_ok() {
            out.skipped.unread_conversations += 1;
        }
        let cell = if self.honours_marks { self.special_names.without_frame(cell) } else { cell };
        if cell.trim().is_empty() {
            return Ok(false);
        }
        let prompts = self
            .prompt_columns
            .iter()
            .filter_map(|at| std::str::from_utf8(row.untrimmed_text(*at)).ok());
        if prompts.chain([cell]).any(|text| self.special_names.occur_in(text)) {
            self.refuse_or_count_mark(out)?;
        }
        if let Some((at, classes)) = &self.label {
            let class = classes.find(row.cell(*at).text(&mut scratch));
            out.cells.label = class.ok_or(RowProblem::UnknownLabel)?;
            return self.emit_labelled_text(row, cell, out);
        }
        if let Some(targets) = &self.targets {
            targets.fill(row, &mut out.cells);
            return self.emit_labelled_text(row, cell, out);
        }
        if let Some(answers) = &self.answers {
            let Some(truncation) =
                answers.encode(row, cell, &self.tokenizer, &mut out.cells.plain)?
            else {
                return Ok(false);
            };
            out.push_counting_truncation(truncation);
        } else if self.person.is_some() {
            persons.push(&out.cells.person, cell, &self.tokenizer);
        } else {
            let mut tokens = vec![self.tokenizer.separator()];
            if !self.tokenizer.encode(cell, &mut tokens) {
                return Ok(false);
            }
            if self.text.masked && self.tokenizer.is_mostly_unknown(cell, &tokens) {
                out.cells.changes.push(UNKNOWN_TEXT);
            }
            self.emit_windows(tokens, out);
        }
        Ok(true)
    }

    /// Whether a row has a label, or one of several. `cells` is scratch space.
    fn has_label(&self, row: &Row, cells: &mut TypedRow) -> bool {
        if let Some(targets) = &self.targets {
            targets.fill(row, cells);
            return cells.task_labels.iter().any(Option::is_some);
        }
        let find =
            |(at, classes): &(usize, Classes)| classes.find(row.cell(*at).text(&mut Vec::new()));
        self.label.as_ref().and_then(find).is_some()
    }

    /// Handles a row that still has a mark. If the job honours marks, that can only be the name of a special token.
    fn refuse_or_count_mark(&self, out: &mut WindowSink<'_>) -> Result<(), RowProblem> {
        if self.honours_marks {
            return Err(RowProblem::SpecialToken);
        }
        out.skipped.ignored_marks += 1;
        Ok(())
    }

    /// Emits a labelled text, or a text pair, as one window. The second text of a pair is encoded as input-only tokens.
    /// Returns false if a text has no tokens.
    fn emit_labelled_text(
        &self,
        row: &Row,
        cell: &str,
        out: &mut WindowSink<'_>,
    ) -> Result<bool, RowProblem> {
        let (changes, mut cut_tokens) = (&mut out.cells.changes, 0);
        let mut tokens = |cell: &str, cause: RowCause| {
            let (tokens, excess) =
                encode_labelled(&self.tokenizer, self.text, (cell, cause), changes);
            cut_tokens += excess;
            (!tokens.is_empty()).then_some(tokens)
        };
        let Some(first) = tokens(cell, RowCause::Text) else { return Ok(false) };
        out.cells.plain = first.into_iter().map(|token| token as f32).collect();
        if let Some(at) = self.pair {
            let Some(second) = tokens(untrimmed_cell(row, at, &mut Vec::new())?, RowCause::Pair)
            else {
                return Ok(false);
            };
            out.cells.plain.extend(second.into_iter().map(input_only_token));
        }
        out.cells.plain.resize(self.text.context as usize, PADDING);
        out.cells.lacks_text = says_nothing(cell);
        self.groups.fill(row, &mut out.cells.groups);
        out.skipped.cut_texts += u64::from(cut_tokens > 0);
        out.skipped.cut_tokens += cut_tokens;
        out.push();
        Ok(true)
    }

    /// Appends a separator to the tokens of a text, or of all texts of a person, and splits them into windows.
    fn emit_windows(&self, mut tokens: Vec<u32>, out: &mut WindowSink<'_>) {
        tokens.push(self.tokenizer.separator());
        out.cells.continues = false;
        let emit_window = |row: &[f32]| {
            row.clone_into(&mut out.cells.plain);
            out.push();
            out.cells.continues = true;
        };
        self.split_into_windows(&tokens, emit_window);
    }

    /// Returns the number of windows that [`Self::emit_windows`] makes of these tokens.
    fn count_windows(&self, tokens: &[u32]) -> usize {
        let mut count = 0;
        self.split_into_windows(&[tokens, &[self.tokenizer.separator()]].concat(), |_| count += 1);
        count
    }

    fn split_into_windows(&self, tokens: &[u32], on_window: impl FnMut(&[f32])) {
        match (&self.masked, &self.started) {
            (Some(masked), _) => masked.split_into_windows(tokens, on_window),
            (None, Some(started)) => started.split_into_windows(tokens, on_window),
            (None, None) => {
                // A text without tokens keeps both separators, so that every text has a window.
                let start = usize::from(self.text.omit_first_separator && tokens.len() > 2);
                windows(&tokens[start..], self.text.context as usize, on_window);
            }
        }
    }
}

/// Passes windows to a callback, up to a limit.
struct WindowSink<'a> {
    /// Receives a window. Returns false if it rejects the window because of the limit per person.
    on_window: &'a mut dyn FnMut(&TypedRow) -> bool,
    limit: usize,
    /// The number of leading texts to which `limit` does not apply. The joined texts of a person count as one.
    exempt_texts: u64,
    /// The number of texts so far, including that of the current window.
    texts: u64,
    /// The number of windows that `on_window` has accepted.
    kept: usize,
    /// The current window.
    cells: TypedRow,
    skipped: Skipped,
    omissions: &'a mut Omissions,
}

impl WindowSink<'_> {
    fn push_counting_truncation(&mut self, truncation: Truncation) {
        self.skipped.cut_prompts += u64::from(truncation.cuts_prompt);
        self.skipped.cut_answers += u64::from(truncation.cuts_answer);
        let cuts =
            [(truncation.cuts_prompt, RowCause::Prompt), (truncation.cuts_answer, RowCause::Text)];
        let causes = cuts.into_iter().filter(|(is_cut, _)| *is_cut).map(|(_, cause)| cause);
        self.cells.changes.extend(causes.map(|cause| RowOutcome::changed(Change::Cut, cause)));
        self.push();
    }

    fn push(&mut self) {
        self.texts += u64::from(!self.cells.continues);
        let limit = if self.texts <= self.exempt_texts { MAX_INDEXED_WINDOWS } else { self.limit };
        if self.kept >= limit {
            self.skipped.over_record_limit = true;
            let rows = if self.cells.continues { 0 } else { self.cells.joined_rows.unwrap_or(1) };
            self.omissions.add_excess(rows.into());
        } else if (self.on_window)(&self.cells) {
            self.kept += 1;
        }
    }
}

/// The texts of each person, joined in file order with a separator before each.
struct PersonTexts {
    rule: IdentifierRule,
    indices: HashMap<PersonKey, usize>,
    /// Each person's texts. `indices` maps an identifier to its position in this list.
    texts: Vec<JoinedTexts>,
}

/// The texts of one person.
#[derive(Default)]
struct JoinedTexts {
    person: Vec<u8>,
    other_spellings: BTreeSet<Vec<u8>>,
    /// Number of texts.
    rows: u32,
    /// Number of those that became mostly unknown tokens.
    unknown_rows: u32,
    tokens: Vec<u32>,
}

impl PersonTexts {
    fn new(rule: IdentifierRule) -> Self {
        Self { rule, indices: HashMap::new(), texts: Vec::new() }
    }

    fn push(&mut self, person: &[u8], text: &str, tokenizer: &Tokenizer) {
        let at = *self.indices.entry(self.rule.key(person)).or_insert_with(|| {
            self.texts.push(JoinedTexts { person: person.to_vec(), ..JoinedTexts::default() });
            self.texts.len() - 1
        });
        if let Some(texts) = self.texts.get_mut(at) {
            let JoinedTexts { person: first, other_spellings, rows, unknown_rows, tokens } = texts;
            if first != person {
                other_spellings.insert(person.to_vec());
            }
            *rows = rows.saturating_add(1);
            tokens.push(tokenizer.separator());
            let start = tokens.len();
            tokenizer.encode(text, tokens);
            let is_unknown = tokenizer.is_mostly_unknown(text, &tokens[start..]);
            *unknown_rows = unknown_rows.saturating_add(is_unknown.into());
        }
    }
}

#[cfg(test)]
mod tests;
