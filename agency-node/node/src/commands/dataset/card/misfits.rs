//! Publishes a card only if the table fits it, because a running node never refuses a job on account of its rows.
//!
//! The judge is the pass of `dataset check`. A column is judged if the card adds or changes it, and the table as a whole if
//! the card offers anything new, so that an agency can always hide a
//! column or change its terms of use, whatever state its table is in.

use anyhow::{bail, ensure};
use tributary_catalogue::DatasetCard;
use tributary_messages::say;
use tributary_profile::conformance::Conformance;
use tributary_settings::edit;

use crate::commands::dataset::{check, fit, format_detection};
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;
use crate::problems::{
    self, EXCESS_ROWS, Effect, Inputs, MISSING_COLUMN, OPEN_TIME_UNIT, Problem, ROWS_PER_PERSON,
};
use crate::state::storage::{DatasetRow, Storage};

/// A card that can be published.
pub(crate) struct Draft {
    /// The card.
    pub(crate) card: DatasetCard,
    /// Warnings to consider before publishing.
    pub(crate) warnings: Vec<String>,
    /// How the table fits the card, unless the card names no column.
    pub(crate) conformance: Option<Conformance>,
}

/// How the operator can accept a misfit.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Acceptance<'a> {
    /// The values of `--accept-misfit`: names of columns, and codes of problems that concern no single column.
    pub(crate) named: &'a [String],
    /// The terminal at which the other misfits are put to the operator.
    pub(crate) terminal: Option<Terminal>,
}

impl Acceptance<'_> {
    fn names(&self, misfit: &str) -> bool {
        self.named.iter().any(|name| name.eq_ignore_ascii_case(misfit))
    }

    fn covers(&self, problem: &Problem) -> anyhow::Result<bool> {
        if !is_acceptable(problem) {
            return Ok(false);
        } else if self.names(name_of(problem)) {
            return Ok(true);
        }
        let Some(terminal) = self.terminal else { return Ok(false) };
        say!("\n{problem}");
        let consequence = if problem.code == ROWS_PER_PERSON {
            "Leave that limit off the card, which shows researchers that a person exceeds it"
        } else {
            "Publish the card anyway, although researchers' results may then be withheld"
        };
        terminal.confirm(consequence, false)
    }
}

/// Returns the card as it may be published: without the columns that have no value. Stores the accepted columns in the mapping.
///
/// # Errors
/// If the table does not fit the card in a way that the operator has not accepted, or an epsilon would not hold.
pub(crate) async fn admit(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    mut draft: Draft,
    acceptance: Acceptance<'_>,
) -> anyhow::Result<Draft> {
    let published = fit::published_card(storage, &row.name).await.ok().flatten();
    let is_new = |card: &DatasetCard, column: &str| {
        published.as_ref().is_none_or(|old| old.columns.get(column) != card.columns.get(column))
    };
    let empty = draft.conformance.as_ref().map(|fit| fit.empty_columns()).unwrap_or_default();
    for column in empty {
        let card = &mut draft.card;
        let is_shown = card.columns.get(&column).is_some_and(|described| !described.hidden);
        if is_shown
            && is_new(card, &column)
            && card.person.as_ref() != Some(&column)
            && !acceptance.names(&column)
        {
            card.columns.remove(&column);
            draft.conformance.iter_mut().for_each(|fit| fit.forget(&column));
            draft.warnings.push(format!(
                "{column} has no value, so it is left off the card, and results that need it leave this agency out. Researchers \
                 can infer that it is empty or absent. To list it anyway, give `dataset card` or `setup` the option \
                 --accept-misfit {column}"
            ));
        }
    }
    // The option's effect must not depend on the records, because the card would show it.
    if acceptance.names(ROWS_PER_PERSON) {
        draft.card.max_records_per_person = None;
    }
    let card = &draft.card;
    let is_unchanged = published.as_ref().is_some_and(|old| old.codebook() == card.codebook());
    if is_unchanged {
        return Ok(draft);
    }
    let mut misfits = problems::examine_card(&Inputs::load(storage).await?, row, card)?;
    let offers_more = published.as_ref().is_none_or(|old| {
        let mut shown = card.columns.iter().filter(|(_, described)| !described.hidden);
        (&old.person, old.max_records_per_person) != (&card.person, card.max_records_per_person)
            || (card.key.is_some() && old.key != card.key)
            || shown.any(|(column, _)| is_new(card, column))
    });
    misfits.retain(|problem| {
        let is_added = problem.subject.as_ref().map_or(offers_more, |column| {
            let is_hidden = card.columns.get(column).is_some_and(|described| described.hidden);
            is_new(card, column) && !(is_hidden && problem.code == MISSING_COLUMN)
        });
        // The declared count is no part of the card's descriptions.
        is_added && problem.effect.fails_checks() && problem.code != EXCESS_ROWS
    });
    // No question is asked if no answer could lead to publication.
    let terminal = acceptance.terminal.filter(|_| misfits.iter().all(is_acceptable));
    let mut open = Vec::new();
    for problem in &misfits {
        if !(Acceptance { terminal, ..acceptance }).covers(problem)? {
            open.push(describe(problem));
        }
    }
    ensure!(
        open.is_empty(),
        "the table does not fit the card, so results would be wrong:\n  {}",
        open.join("\n  ")
    );
    if misfits.iter().any(|problem| problem.code == ROWS_PER_PERSON) {
        draft.card.max_records_per_person = None;
    }
    store_accepted(dir, row, misfits.into_iter().filter_map(|problem| problem.subject)).await?;
    Ok(draft)
}

/// Whether an operator may publish despite a problem. A unit of time only has to be stated.
fn is_acceptable(problem: &Problem) -> bool {
    problem.effect != Effect::FalseEpsilon && problem.code != OPEN_TIME_UNIT
}

/// Returns the value of `--accept-misfit` for a problem.
fn name_of(problem: &Problem) -> &str {
    problem.subject.as_deref().unwrap_or(&problem.code)
}

fn describe(problem: &Problem) -> String {
    if !is_acceptable(problem) {
        return problem.to_string();
    }
    let name = tributary_process::shell::quoted(name_of(problem));
    format!("{problem}. If this is intended, give --accept-misfit {name}")
}

/// Adds columns to the mapping's `accepted_misfits`, so that `doctor` does not fail for them.
async fn store_accepted(
    dir: &DataDir,
    row: &DatasetRow,
    columns: impl Iterator<Item = String>,
) -> anyhow::Result<()> {
    let Ok(records) = row.records() else { bail!("the mapping of {} cannot be read", row.name) };
    let stored = records.mapping().accepted_misfits();
    let all = std::collections::BTreeSet::from_iter(columns.chain(stored.iter().cloned()));
    if all.iter().all(|column| stored.contains(column)) {
        return Ok(());
    }
    let (_, mapping) = format_detection::owner_settings(&row.source);
    let mapping = edit::set(mapping, &["accepted_misfits"], Some(Vec::from_iter(all).into()))?;
    check::store_mapping(dir, row, Some(mapping)).await
}
