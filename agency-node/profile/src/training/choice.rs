//! Makes a feature of a column, with the type that its proposal or an option gives it, or leaves the column out.
//!
//! A *word* is a non-numeric cell, a *sentinel* is a placeholder number such as -999, and a *leak* is a column that
//! reveals the target.

use tributary_catalogue::ColumnCard;
use tributary_data::mapping::MissingOption;
use tributary_decisions::{Decision, Reading, Reason, Topic};
use tributary_job::spec::Transform;
use tributary_value::number::format_thousands;

use super::categories::{self, Threshold};
use super::cleaning::Cleaning;
use super::identifiers::{Identifier, identifier, is_dense};
use super::label::number_card;
use super::leaks::{Leak, MANY_VALUES, Outcomes};
use super::plan::Plan;
use super::{bounds, dates};
use crate::counts::{Column, Measurements, Value, quote_values};
use crate::proposal::{Note, NoteTopic, Proposal};
use crate::rules::sentinels::FEATURE_STRICTNESS;
use crate::wording::count_of_rows;

/// A column's texts count as sentences if they have at least this many whitespace-separated parts on average.
const SENTENCE_WORDS: usize = 4;

/// Number of values inspected to distinguish free text from other strings.
const INSPECTED_VALUES: usize = 200;

/// Maximum number of words that a remedy declares missing.
const MAX_SUGGESTED_WORDS: usize = 50;

/// A column of texts is left out if its common values (those that meet the `Threshold`) cover less than this share of
/// its cells.
const MIN_COVERAGE: f64 = 0.05;

/// A column of numbers or of sentences is read as categorical only if the common values cover at least this share of
/// the cells.
const GOOD_COVERAGE: f64 = 0.5;

/// A column classified as `Identifier::OfGroups` with at most this many rows per value may be a person identifier.
const MAX_ROWS_PER_PERSON: f64 = 50.0;

/// The inputs of the decision, apart from the column.
#[derive(Debug, Clone, Copy)]
pub(super) struct Context<'a> {
    /// The sampled values of each target that holds no lists.
    pub outcomes: &'a [Outcomes],
    pub threshold: Threshold,
    /// Whether the model is boosted trees, which can isolate sentinels that are clamped to a bound. Other families read
    /// sentinels as missing unless one of the sentinels could be a top-coded value, such as an income of "99999 or
    /// more".
    pub is_for_trees: bool,
    /// Whether columns that determine the target are used anyway.
    pub keeps_leaks: bool,
}

/// The proposal for a feature.
#[derive(Debug)]
pub(super) struct Feature {
    pub card: ColumnCard,
    /// Whether a logarithm spreads the numbers more evenly.
    pub is_skewed: bool,
}

/// Returns the proposal for a column, or the reason to exclude it. A categorical feature lists its most common values
/// first. `is_text` states that the cells are texts, even if they look like numbers or dates.
pub(super) fn propose(
    column: &mut Column,
    reading: Reading,
    is_text: bool,
    context: Context<'_>,
    plan: &mut Plan<'_>,
) -> Result<Feature, Reason> {
    let proposal = column.profile.propose(&column.name);
    let is_numeric = reads_as_numbers(column, &proposal, reading, is_text);
    let may_be_dates = !is_numeric && !is_text && reading != Reading::Category;
    let dates = Some(proposal.card.clone()).filter(|card| may_be_dates && card.date.is_some());
    let identifier = identifier(column, is_numeric);
    if reading == Reading::Automatic {
        check_content(column, is_numeric, dates.is_some(), context.threshold)?;
        check_identifier(column, identifier, context.threshold, plan)?;
    }
    // If the user explicitly asked for the column, a leak causes only a warning.
    let keeps_leaks = context.keeps_leaks || reading != Reading::Automatic;
    check_leak(column, identifier, Context { keeps_leaks, ..context }, plan)?;
    if !is_text {
        plan.decisions.extend(proposal.notes.iter().filter_map(|note| report(note, is_numeric)));
    }
    if let Some(mut card) = dates {
        if let Some(bounds) = &mut card.date {
            dates::trim_placeholders(column, bounds, plan);
        }
        dates::clean(column, &card, plan);
        return Ok(Feature { card, is_skewed: false });
    }
    if is_numeric {
        // A job lists only values that several persons share, so rare codes remain numbers.
        let are_common =
            column.has_all_values && context.threshold.coverage(column) >= GOOD_COVERAGE;
        if reading == Reading::Number || !has_codes(&proposal) || !are_common {
            return Ok(numeric(column, context, plan));
        }
        report_category(column, "its numbers are written, named or spaced like codes", plan);
    } else if reading == Reading::Automatic && context.threshold.coverage(column) < MIN_COVERAGE {
        return Err(Reason::FewCommonValues(context.threshold.to_string()));
    } else if reading != Reading::Category && column.numbers.count > 0 {
        if is_text && column.texts == 0 {
            report_category(column, "its numbers are declared as texts", plan);
        } else if !is_text && column.values().count() > 2 {
            let evidence = format!("it has {} among its numbers", quote_values(column.words()));
            report_category(column, &evidence, plan);
        }
    }
    let values = categories::common_values(column, context.threshold);
    if values.is_empty() {
        return Err(Reason::NoCommonValue(context.threshold.to_string()));
    }
    Ok(Feature { card: categories::card(values), is_skewed: false })
}

/// Checks a column that a card describes for identifiers and leaks. With `may_exclude` false, they cause only warnings.
pub(super) fn review(
    column: &Column,
    is_numeric: bool,
    may_exclude: bool,
    context: Context<'_>,
    plan: &mut Plan<'_>,
) -> Result<(), Reason> {
    let identifier = identifier(column, is_numeric);
    match check_identifier(column, identifier, context.threshold, plan) {
        // Texts that a card lists are categories, however rarely they occur.
        Err(Reason::RowNames) | Ok(()) => {}
        Err(reason) if may_exclude => return Err(reason),
        Err(reason) => {
            let name = &column.name;
            let text =
                format!("Column {name:?} is used because the card describes it, but it {reason}.");
            let decision = Decision::new(Topic::Identifier, name, text);
            plan.decisions.push(decision.with_option("--ignore", name).warn_if(true));
        }
    }
    let keeps_leaks = context.keeps_leaks || !may_exclude;
    check_leak(column, identifier, Context { keeps_leaks, ..context }, plan)
}

/// Whether `--keep` would fail for a column, because it would list no value.
pub(super) fn has_only_rare_values(column: &Column, is_text: bool, threshold: Threshold) -> bool {
    let proposal = column.profile.propose(&column.name);
    !reads_as_numbers(column, &proposal, Reading::Keep, is_text)
        && (is_text || proposal.card.date.is_none())
        && categories::common_values(column, threshold).is_empty()
}

/// Whether texts with this many words in all are as long as sentences.
pub(super) fn are_sentences(texts: usize, words: usize) -> bool {
    texts > 0 && words >= SENTENCE_WORDS * texts
}

fn has_sentences(column: &Column) -> bool {
    let inspected: Vec<&Value> = column.words().take(INSPECTED_VALUES).collect();
    let words = inspected.iter().map(|value| value.text.split_whitespace().count());
    are_sentences(inspected.len(), words.sum())
}

/// Whether the model may use a column's numbers, which include codes, and `true` and `false` as 1 and 0.
fn reads_as_numbers(column: &Column, proposal: &Proposal, reading: Reading, is_text: bool) -> bool {
    match reading {
        Reading::Category => false,
        Reading::Number => true,
        Reading::Keep | Reading::Automatic => {
            !is_text && (proposal.card.number.is_some() || has_codes(proposal) || column.texts == 0)
        }
    }
}

fn has_codes(proposal: &Proposal) -> bool {
    proposal.notes.iter().any(|note| note.topic == NoteTopic::Codes)
}

/// Leaves out columns that are empty or constant, that contain dates or free text, or that mix non-numeric cells with
/// numbers written with a decimal comma.
fn check_content(
    column: &Column,
    is_numeric: bool,
    has_dates: bool,
    threshold: Threshold,
) -> Result<(), Reason> {
    let words = column.words_among_decimal_commas();
    if column.present() == 0 {
        Err(Reason::Empty)
    } else if column.missing == 0 && column.values().count() == 1 {
        Err(Reason::Constant)
    } else if !words.is_empty() {
        let spellings =
            words.iter().flat_map(|word| word.all_spellings()).take(MAX_SUGGESTED_WORDS);
        Err(Reason::DecimalCommas(MissingOption::for_column(&column.name, spellings)))
    } else if has_dates {
        Err(Reason::Dates)
    } else if !is_numeric && has_sentences(column) && threshold.coverage(column) < GOOD_COVERAGE {
        Err(Reason::FreeText)
    } else {
        Ok(())
    }
}

/// Excludes a column that looks like an identifier, or warns if the evidence is weak.
fn check_identifier(
    column: &Column,
    identifier: Option<Identifier>,
    threshold: Threshold,
    plan: &mut Plan<'_>,
) -> Result<(), Reason> {
    let name = &column.name;
    match identifier {
        Some(Identifier::OfRows) if column.is_nearly_numeric() => Err(Reason::RowNumbers),
        Some(Identifier::OfRows) => Err(Reason::RowNames),
        Some(Identifier::Possible) => {
            let text = format!(
                "Column {name:?} is used, but its whole numbers never repeat. If it is an identifier, the model will look \
                 better than it is."
            );
            let decision = Decision::new(Topic::Identifier, name, text);
            plan.decisions.push(decision.with_option("--ignore", name).warn_if(true));
            Ok(())
        }
        Some(Identifier::OfPersons) => {
            suggest_person(column, threshold, plan);
            Err(Reason::PersonIdentifier)
        }
        Some(Identifier::OfGroups) => {
            if column.values().count() >= MANY_VALUES
                && column.rows_per_value() <= MAX_ROWS_PER_PERSON
            {
                suggest_person(column, threshold, plan);
            }
            if column.values().count() >= MANY_VALUES && threshold.coverage(column) < MIN_COVERAGE {
                Err(Reason::SparseIdentifier)
            } else {
                Ok(())
            }
        }
        None => Ok(()),
    }
}

/// Excludes a column that reveals the target, or warns if the column is kept.
fn check_leak(
    column: &Column,
    identifier: Option<Identifier>,
    context: Context<'_>,
    plan: &mut Plan<'_>,
) -> Result<(), Reason> {
    let name = &column.name;
    let reason = match context.outcomes.iter().find_map(|outcomes| outcomes.leak(column)) {
        None => return Ok(()),
        Some(Leak::ConstantPerValue) => {
            suggest_person(column, context.threshold, plan);
            // If a column is measured once per person, as birth weight is, rows with the same value can also share the
            // same target. Such a column is not a leak.
            let is_measurement =
                column.is_nearly_numeric() && identifier.is_none() && !is_dense(column);
            let most_values_have_one_person =
                column.values().filter(|value| value.persons == 1).count() * 2
                    > column.values().count();
            if is_measurement || (context.threshold.counts_persons && most_values_have_one_person) {
                return Ok(());
            }
            Some(Reason::SameTargetPerValue)
        }
        Some(Leak::Derived) => Some(Reason::Leak),
        Some(Leak::SeparatesClasses) => None,
    };
    if let Some(reason) = reason.filter(|_| !context.keeps_leaks) {
        return Err(reason);
    }
    let text = format!(
        "Column {name:?} is used, and it alone determines the target. Check that its value is known before the target's."
    );
    plan.decisions
        .push(Decision::new(Topic::Leak, name, text).with_option("--ignore", name).warn_if(true));
    Ok(())
}

/// Suggests `--person`, once for each column, unless the user has named a person column.
fn suggest_person(column: &Column, threshold: Threshold, plan: &mut Plan<'_>) {
    let name = &column.name;
    let text = format!(
        "Column {name:?} has {} values with {:.1} rows each. If these are persons, pass the column to --person: \
         otherwise a person can be in both training and test rows, and epsilon protects single rows only.",
        format_thousands(column.values().count()),
        column.rows_per_value()
    );
    let decision =
        Decision::new(Topic::Identifier, name, text).with_option("--person", name).warn_if(true);
    if !threshold.counts_persons && !plan.decisions.contains(&decision) {
        plan.decisions.push(decision);
    }
}

/// Passes on a doubt of the proposal, unless the feature's own decisions cover it.
fn report(note: &Note, is_numeric: bool) -> Option<Decision> {
    let decision = |topic| Decision::new(topic, &note.column, format!("Column {note}."));
    match note.topic {
        NoteTopic::Marker => Some(decision(Topic::Words)),
        NoteTopic::Variants => Some(decision(Topic::Category).warn_if(true)),
        // The remedies of these notes are options of queries.
        NoteTopic::Type if is_numeric => {
            Some(Decision::new(Topic::Category, &note.column, format!("Column {}.", note.text)))
        }
        _ => None,
    }
}

fn report_category(column: &Column, evidence: &str, plan: &mut Plan<'_>) {
    let mut text = format!("Column {:?} is read as a category, because {evidence}.", column.name);
    let spelled = Vec::from_iter(column.values().filter(|value| value.is_known_by_spelling));
    if !spelled.is_empty() {
        text += &format!(
            " Its codes {} stay different values, although some are equal as numbers; if that is not meant, write them \
             alike in the table.",
            quote_values(spelled)
        );
    }
    let decision = Decision::new(Topic::Category, &column.name, text);
    // Codes seldom have decimals, and measurements often do.
    let is_doubtful = column.is_numeric() && !column.numbers.all_integers;
    plan.decisions.push(decision.with_option("--number", &column.name).warn_if(is_doubtful));
}

/// Builds a numeric feature: cleans non-numeric cells, handles sentinels, and chooses bounds and transform.
fn numeric(column: &mut Column, context: Context<'_>, plan: &mut Plan<'_>) -> Feature {
    let name = column.name.clone();
    let mut cleaning = Cleaning::apply(column, ("--category", &name), &mut plan.decisions);
    if column.numbers.count == 0 {
        plan.clean(&name, &cleaning);
        return Feature { card: number_card(0.0, 1.0), is_skewed: false };
    }
    let numbers = Measurements::new(column, Some(FEATURE_STRICTNESS));
    let mut feature_target_pairs = Vec::new();
    if let Some(outcomes) = context.outcomes.iter().find(|outcomes| outcomes.is_numeric) {
        feature_target_pairs = outcomes.paired_with(column.sample.iter().map(|cell| cell.number));
        feature_target_pairs.retain(|(number, _)| (numbers.min..=numbers.max).contains(number));
    }
    let bounds::Scale { min, max, transform } = bounds::scale(&numbers, &feature_target_pairs);
    if !numbers.sentinels.is_empty() {
        // Prefer clamping sentinels to reading them as missing. Bounds are part of the model, whereas mapping rules
        // are not, so an exported model then predicts the same on uncleaned tables.
        let (sentinel_description, texts) =
            (numbers.describe_sentinels(&name), numbers.sentinel_texts());
        let decision = if context.is_for_trees || !numbers.has_remote_sentinels() {
            let text = format!(
                "{sentinel_description}. Such a cell is clamped to the bounds, {min} to {max}."
            );
            let option = MissingOption::for_column(&name, texts);
            Decision::new(Topic::Bounds, &name, text).with_option("--missing", &option)
        } else {
            cleaning.missing.extend(texts);
            Decision::new(
                Topic::Bounds,
                &name,
                format!("{sentinel_description}. Such a cell is read as missing."),
            )
        };
        plan.decisions.push(decision.warn_if(true));
    }
    let clamped = numbers.sorted.iter().filter(|number| !(min..=max).contains(*number)).count();
    if clamped > 0 {
        let rows = clamped as f64 / numbers.sorted.len() as f64 * column.numbers.count as f64;
        let text = format!(
            "Column {name:?} has long tails. The bounds, {min} to {max}, clamp about {}, so that the other values \
             stay distinguishable. The bounds can be changed in the job.",
            count_of_rows(rows.round() as u64)
        );
        plan.decisions.push(Decision::new(Topic::Bounds, &name, text));
    }
    plan.clean(&name, &cleaning);
    Feature { card: number_card(min, max), is_skewed: transform == Transform::Log1p }
}
