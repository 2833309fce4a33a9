//! Drafts a job that predicts one column of a table, and the rules with which the scenario reads that table.

use toml::Table;
use tributary_data::source::{LABEL, column_key};
use tributary_decisions::Question;
use tributary_drafting::{
    Ask, ClassifierDraft, Decision, Draft, FAMILIES, JobOptions, LeftOut, Reading, Reason, Task,
    Topic,
};
use tributary_federation::error::SimulationError;
use tributary_profile::Ranges;
use tributary_profile::counts::Columns;
use tributary_profile::training::{Request, TrainingProposal, propose_for_prediction};

use crate::source::Source;
use crate::targets::rules_for_empty_lists;
use crate::{DraftContents, labels};

/// Drafts the job.
///
/// # Errors
/// If the table cannot be read, has no usable target or feature, or the user does not answer a prompt.
pub(super) fn draft(
    source: &Source<'_>,
    options: &JobOptions,
    ask: Ask<'_>,
) -> Result<DraftContents, SimulationError> {
    let mut columns = source.count_with_codes(|| source.open(), &source.names)?;
    let mut proposal = propose(source, options, &mut columns, ask)?;
    proposal.hints.durations = labels::read_durations(source, &proposal)?;
    proposal.hints.decisions.extend(describe_ranges(options, &proposal, &columns));
    let left_out =
        proposal.hints.left_out.iter().filter(|one| one.reason == Reason::PersonIdentifier);
    let person_identifiers = left_out.map(|one| one.column.clone()).collect();
    Ok(DraftContents { person_identifiers, ..complete(source, proposal, &columns, ask)? })
}

/// Returns the column that identifies persons, among those that look like it, and the decision. Rows that were split at random
/// would put the same person into training and test, and a model that only recognises persons would score well.
///
/// # Errors
/// If there are several candidates, and the user does not choose.
pub(super) fn choose_person(
    source: &Source<'_>,
    candidates: &[String],
    ask: Ask<'_>,
) -> Result<Option<(String, Decision)>, SimulationError> {
    let name = match candidates {
        [] => return Ok(None),
        [name] => name,
        _ => {
            let text = "Several columns identify persons with several rows. Whose rows must stay together?".to_owned();
            let question = Question { text, flag: "--person", choices: candidates.to_vec() };
            &candidates[question.answer(ask).map_err(|problem| source.error(&problem))?]
        }
    };
    let text = format!(
        "Column {name:?} identifies persons, so each person's rows are all in training or all in the test, and epsilon protects \
         them together."
    );
    Ok(Some((
        name.clone(),
        Decision::new(Topic::Identifier, name, text).with_option("--person", "none"),
    )))
}

/// Returns a note with the range of each column of numbers or dates that the job reads.
fn describe_ranges(
    options: &JobOptions,
    proposal: &TrainingProposal,
    columns: &Columns,
) -> Option<Decision> {
    let mut ranges = Ranges::default();
    for column in &columns.all {
        let name = &column.name;
        let follow_up = [&options.duration, &options.exposure].into_iter().flatten();
        let is_label = options.targets().chain(follow_up).any(|role| role == name);
        let is_feature = options.exclusion(name).is_none()
            && proposal.hints.left_out.iter().all(|left_out| left_out.column != *name);
        if let Some(card) = proposal.codebook.columns.get(name)
            && card.category.is_none()
            && card.codes.is_none()
            && (is_label || is_feature)
            && !options.is_text(name)
            && (!options.is_target(name) || options.codes.of_target(name).is_empty())
        {
            ranges.add(name, card, column.profile.range(card));
        }
    }
    ranges.to_decision()
}

/// Describes the counted columns for a job with these options.
///
/// # Errors
/// If the target is unusable, or the user does not answer a prompt.
pub(super) fn propose(
    source: &Source<'_>,
    options: &JobOptions,
    columns: &mut Columns,
    ask: Ask<'_>,
) -> Result<TrainingProposal, SimulationError> {
    // A subfolder named `None` is a class, and no missing value.
    let mut strings = source.options.strings.clone();
    strings.extend(source.file.has_file_per_record().then(|| LABEL.to_owned()));
    let unread_dates = find_unread_dates(source, options, columns)?;
    let mut options = options.clone();
    options.ignore.extend(unread_dates.iter().map(|(name, _)| name.clone()));
    let request = Request {
        options: &options,
        card: &source.card,
        is_card_from_records: source.file.card().is_some_and(|card| card.is_from_records),
        strings: &strings,
        code_counts: &source.targets.counts,
        code_inputs: &source.targets.inputs,
        mapping: source.file.mapping(),
        epsilon: source.options.draft.epsilon.unwrap_or_default().0,
        // The first model family is boosted trees.
        is_for_trees: source.family() == FAMILIES[0],
    };
    let proposal = propose_for_prediction(columns, &request, ask);
    let mut proposal = proposal.map_err(|problem| source.error(&problem))?;
    for (name, problem) in unread_dates {
        let text = format!("Column {name:?} has dates that cannot be read, because {problem}.");
        proposal.hints.decisions.push(Decision::new(Topic::Kind, &name, text).warn_if(true));
        proposal.hints.left_out.push(LeftOut::new(&name, Reason::Dates));
    }
    Ok(proposal)
}

/// Returns the candidate features that hold dates in an unknown format, each with the problem. Every day would otherwise
/// become a category.
fn find_unread_dates(
    source: &Source<'_>,
    options: &JobOptions,
    columns: &Columns,
) -> Result<Vec<(String, String)>, SimulationError> {
    let mut unread = Vec::new();
    for found in &source.file.unread_dates {
        let mut names = columns.all.iter().map(|column| &column.name);
        let Some(name) = names.find(|name| column_key(name) == column_key(&found.column)) else {
            continue;
        };
        let card = source.card.columns.get(name);
        let is_category = options.reading(name) == Reading::Category
            || card.is_some_and(|card| card.category.is_some());
        let has_role =
            options.is_target(name) || options.is_text(name) || options.exclusion(name).is_some();
        if is_category || has_role {
            continue;
        }
        let problem = &found.problem_with_options;
        if options.keeps(name) {
            return Err(source.error(&format!(
                "column {name:?}: {problem}. If its cells are codes, use --category {name:?}"
            )));
        }
        unread.push((name.clone(), problem.clone()));
    }
    Ok(unread)
}

/// Drafts the job from a proposal, with a filter for the rows that have no usable label.
///
/// # Errors
/// As [`draft`].
pub(super) fn complete(
    source: &Source<'_>,
    mut proposal: TrainingProposal,
    columns: &Columns,
    ask: Ask<'_>,
) -> Result<DraftContents, SimulationError> {
    let job = source.draft(&mut proposal, columns, ask)?;
    let mut contents = DraftContents::new(source, &job)?;
    if let Task::Prediction(Draft { column, target, .. })
    | Task::Classifier(ClassifierDraft { column, target, .. }) = &job.task
    {
        let skipped = labels::find_unusable_rows(source, column, target, &proposal.hints)?;
        proposal.conditions.extend(skipped.conditions);
        let rare_classes = proposal.common_classes.take_if(|_| labels::lists_classes(target));
        contents.skips_unlisted_labels = skipped.has_unlisted_labels || rare_classes.is_some();
        contents.decisions.extend(skipped.decisions);
    }
    proposal.conditions.extend(proposal.common_classes);
    proposal.rules.extend(rules_for_empty_lists(&source.resolved.lists));
    let rules = with_empty_namesakes(proposal.rules, &source.names);
    contents.tables = contents
        .tables
        .with_row_filter(&proposal.conditions)
        .with_rules(rules)
        .with_columns_of(&source.targets.systems);
    contents.tables.check().map_err(|problem| {
        source.error(&format!(
            "there are too many rare classes or non-numeric values to exclude them automatically; clean the table first \
             ({problem})"
        ))
    })?;
    Ok(contents)
}

/// A column's rule would also apply to a column whose name differs only in case, so this function gives that other
/// column an empty rule of its own.
fn with_empty_namesakes(mut rules: Table, names: &[String]) -> Table {
    let keys: Vec<String> = rules.keys().map(|name| column_key(name)).collect();
    for name in names.iter().filter(|name| keys.contains(&column_key(name))) {
        rules.entry(name.clone()).or_insert_with(|| Table::new().into());
    }
    rules
}
