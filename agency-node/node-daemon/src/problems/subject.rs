//! The settings that the pass over one dataset may know. [`Basis`](super::basis::Basis) hashes all of them, so a setting
//! cannot affect the findings without outdating them. For the lists of identifiers, it hashes the operator's last command.

use std::path::Path;

use tributary_catalogue::{Codebook, DatasetCard};
use tributary_job::spec::TargetSpec;

use super::inputs::Inputs;
use super::units::{Compared, Terms};
use crate::state::storage::{DatasetRow, Source};

/// A dataset with the settings by which it is judged.
pub(super) struct Subject<'a> {
    pub(super) data_dir: &'a Path,
    pub(super) row: &'a DatasetRow,
    /// The canonical text of the published card.
    pub(super) card: Option<&'a str>,
    /// Whether `card` is not published yet. The misfits that the agency has accepted are those of an earlier card.
    pub(super) is_draft: bool,
    pub(super) terms: Terms,
    /// The policy's person column.
    pub(super) person_column: Option<&'a str>,
    pub(super) protects_persons: bool,
    /// The lists of codes that recent jobs learn from the dataset.
    pub(super) code_targets: &'a [TargetSpec],
    pub(super) compared: Vec<Compared<'a>>,
    /// Whether any dataset has another budget, and so could be a copy of this one.
    pub(super) has_other_budget: bool,
    /// The cards from which the compared datasets have their reading rules.
    compared_cards: Vec<Option<&'a str>>,
    /// Stands for the agency's statements in the lists of identifiers.
    last_command: Option<i64>,
}

impl<'a> Subject<'a> {
    pub(super) fn new(inputs: &'a Inputs, row: &'a DatasetRow) -> Self {
        let (name, data_dir) = (row.name.as_str(), inputs.dir.path());
        let card_of = |name: &str| inputs.cards.get(name).map(String::as_str);
        let compared = Compared::list(name, &inputs.datasets, &inputs.withdrawn, &inputs.ledger);
        Self {
            data_dir,
            row,
            card: card_of(name),
            is_draft: false,
            terms: Terms::new(data_dir, name, &inputs.ledger),
            person_column: inputs.person_column(name),
            protects_persons: inputs.protects_persons(name),
            code_targets: inputs.code_targets(name),
            compared_cards: compared.iter().map(|other| card_of(&other.row.name)).collect(),
            compared,
            has_other_budget: inputs.with_other_budget(name).next().is_some(),
            last_command: inputs.last_command,
        }
    }

    /// Returns the codebook of the published card, which is empty if there is no readable one.
    pub(super) fn codebook(&self) -> Codebook {
        let card = self.card.and_then(|text| DatasetCard::from_canonical(text).ok());
        card.map(|card| card.codebook()).unwrap_or_default()
    }

    /// Returns the datasets whose tables the pass reads.
    pub(super) fn tables(&self) -> impl Iterator<Item = &DatasetRow> {
        self.compared.iter().filter_map(Compared::readable).chain([self.row])
    }

    /// Returns a text that changes with every setting. The patterns name each field, so that a new one cannot be forgotten.
    pub(super) fn describe_settings(&self) -> String {
        let Self {
            // The daemon and a command may spell it differently.
            data_dir: _,
            row,
            card,
            is_draft: _,
            terms,
            person_column,
            protects_persons,
            code_targets,
            compared,
            has_other_budget,
            compared_cards,
            last_command,
        } = self;
        let compared = compared.iter().map(|Compared { row, is_withdrawn, is_earlier }| {
            (describe_registration(row), is_withdrawn, is_earlier)
        });
        let own = (describe_registration(row), card, terms, person_column, protects_persons);
        let others = (Vec::from_iter(compared), compared_cards, has_other_budget);
        format!("{:?}", (own, others, code_targets, last_command))
    }
}

fn describe_registration(row: &DatasetRow) -> String {
    let DatasetRow { name, path, declared_records, content, source } = row;
    // The rules follow from the card, and the list from the name.
    let Source { kind, mapping, person, key, card_rules: _, first_months: _ } = source;
    format!("{:?}", (name, path, declared_records, content, kind, mapping, person, key))
}
