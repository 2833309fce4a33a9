//! Adds up the lengths of the columns that form a record, and tells the user what is known or assumed about them. Pinning
//! derives the context from the total, so this module does not depend on the base model.

use tributary_catalogue::ColumnCard;
use tributary_decisions::{Decision, TableHints, Topic};
use tributary_job::spec::BoundsFrom;
use tributary_job::spec::text_length::TextKind;
use tributary_value::number::format_thousands;

use crate::columns::{Columns, MergedColumn};

/// The room for a number or a date in a prompt.
const VALUE_CHARACTERS: usize = 20;

/// The length of a job's records, in characters.
#[derive(Debug, Clone)]
pub struct RecordLength {
    kind: TextKind,
    /// The context that the user has chosen, in tokens.
    context: Option<u32>,
    /// The length of the prompt's template, and of its numbers, dates and categories.
    fixed: u32,
    /// The total of the texts whose length is known, if there are any.
    texts: Option<u32>,
    /// The columns of texts whose length is unknown.
    unknown: Vec<String>,
    /// Whether a length was read from records.
    is_from_table: bool,
}

impl RecordLength {
    /// Takes the lengths of the columns `names` from their cards.
    pub(super) fn new(
        kind: TextKind,
        (template, names): (&str, &[&str]),
        context: Option<u32>,
        columns: &Columns,
        hints: &TableHints,
    ) -> Self {
        let fixed = template.chars().count() as u32;
        let is_from_table = hints.is_card_from_records;
        let mut length =
            Self { kind, context, fixed, texts: None, unknown: Vec::new(), is_from_table };
        for name in names {
            match columns.find(name).map(MergedColumn::card) {
                Some(ColumnCard { characters: Some(characters), .. }) => length.add(*characters),
                Some(card) if !card.may_hold_texts() => {
                    let values = card.category.iter().flat_map(|category| &category.values);
                    let longest = values.map(|value| value.chars().count()).max();
                    length.fixed =
                        length.fixed.saturating_add(longest.unwrap_or(VALUE_CHARACTERS) as u32);
                }
                _ => length.unknown.push((*name).to_owned()),
            }
        }
        length
    }

    /// Returns the columns of texts to which no card gives a length.
    #[must_use]
    pub fn unknown_columns(&self) -> &[String] {
        &self.unknown
    }

    /// Sets the lengths of [`Self::unknown_columns`], which were proposed from a local table.
    pub fn set_proposed(&mut self, lengths: impl Iterator<Item = u32>) {
        lengths.for_each(|characters| self.add(characters));
        self.unknown.clear();
        self.is_from_table = true;
    }

    /// Returns the source of the length that the job states.
    pub(super) fn source(&self) -> BoundsFrom {
        if self.is_from_table && self.stated().is_some() {
            BoundsFrom::Table
        } else {
            BoundsFrom::Public
        }
    }

    /// Returns the lines for `[data.text]`.
    pub(super) fn to_toml_lines(&self) -> Vec<String> {
        let characters = self.stated().map(|characters| {
            format!("# The length of a long record, which decides how much of each is read.\ncharacters = {characters}")
        });
        characters
            .into_iter()
            .chain(self.context.map(|tokens| format!("context = {tokens}")))
            .collect()
    }

    /// Tells the user the length that the job expects.
    pub(super) fn decision(&self) -> Option<Decision> {
        if self.unknown.is_empty() {
            let source = if self.is_from_table { "the table" } else { "the cards" };
            let characters = format_thousands(self.stated()?);
            let text = format!(
                "The job expects records of up to {characters} characters, according to {source}."
            );
            return Some(Decision::about_job(Topic::Bounds, &text));
        }
        let effect = if self.kind == TextKind::Document {
            "A private round may read only a sample of a longer text, and small agencies may get a model worse than its base"
        } else {
            "Longer records are cut"
        };
        let text = format!(
            "No card gives the length of {:?}, so the default assumes up to {} characters in all. {effect}. If the texts are \
             longer, ask for their length in the codebook.",
            self.unknown,
            format_thousands(self.kind.short_characters())
        );
        let decision = Decision::about_job(Topic::Bounds, &text);
        self.has_effect().then(|| decision.with_option("--set", "data.text.characters=LENGTH"))
    }

    /// Returns the length that the job states. One that was read from records is stated only if the job needs it.
    fn stated(&self) -> Option<u32> {
        let assumed = if self.unknown.is_empty() { 0 } else { self.kind.short_characters() };
        let total = self.texts?.saturating_add(self.fixed).saturating_add(assumed);
        (!self.is_from_table || (self.has_effect() && self.kind.is_long(total))).then_some(total)
    }

    /// Whether the length decides a setting: the context, or the windows of plain texts.
    fn has_effect(&self) -> bool {
        self.context.is_none() || self.kind == TextKind::Document
    }

    fn add(&mut self, characters: u32) {
        self.texts = Some(self.texts.unwrap_or(0).saturating_add(characters));
    }
}
