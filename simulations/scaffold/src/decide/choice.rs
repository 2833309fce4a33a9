//! Decides how the model reads a column: as numbers, as a category, or not at all.
//!
//! A *word* is a non-numeric cell, a *sentinel* is a placeholder number such as -999, and a *leak* is a column that
//! reveals the target.

use tributary_data::source::{Cell, Number, Zone};
use tributary_drafting::{Decision, Topic};
use tributary_job::spec::{FeatureSpec, Transform};
use tributary_value::number::format_thousands;

use super::categories::{self, Threshold};
use crate::detect::identifiers::{Identifier, identifier, is_dense};
use crate::detect::leaks::{Leak, MANY_VALUES, Outcomes};
use crate::detect::sentinels::{FEATURE_STRICTNESS, Measurements, count_of_rows};
use crate::detect::words::{self, Cleaning};
use crate::detect::{bounds, codes};
use crate::options::ColumnOverride;
use crate::plan::{Plan, reference};
use crate::profile::columns::{Column, Value};

/// A column's texts count as sentences if they have at least this many whitespace-separated parts on average.
const SENTENCE_WORDS: usize = 4;

/// Number of values inspected to distinguish dates and free text from other strings.
const INSPECTED_VALUES: usize = 200;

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
pub(crate) struct Context<'a> {
    pub outcomes: &'a Outcomes,
    pub threshold: Threshold,
    /// Whether the model is boosted trees, which can isolate sentinels that are clamped to a bound. Other families read
    /// sentinels as missing unless one of the sentinels could be a top-coded value, such as an income of "99999 or
    /// more".
    pub is_for_trees: bool,
    /// Whether columns that determine the target are used anyway.
    pub keeps_leaks: bool,
}

/// Why a column is not read.
#[derive(Debug)]
pub(crate) struct LeftOut {
    /// Continues the sentence "The column ...".
    pub reason: String,
    /// Whether the model may be worse without the column.
    pub is_warning: bool,
    pub remedy: Remedy,
    /// Whether the column is left out because it reveals the target.
    pub is_leak: bool,
}

/// The command-line option that would include an excluded column.
#[derive(Debug)]
pub(crate) enum Remedy {
    Keep,
    /// `--missing` with this text.
    Missing(String),
    None,
}

impl LeftOut {
    pub fn new(reason: impl Into<String>, is_warning: bool) -> Self {
        Self { reason: reason.into(), is_warning, remedy: Remedy::Keep, is_leak: false }
    }

    /// A column that the user has excluded or has given a role other than feature.
    pub fn on_request(reason: &str) -> Self {
        Self { remedy: Remedy::None, ..Self::new(reason, false) }
    }

    pub fn decision(&self, column: &str) -> Decision {
        let text = format!("Column {column:?} is left out: it {}.", self.reason);
        let decision = Decision::new(Topic::LeftOut, column, text).warn_if(self.is_warning);
        match &self.remedy {
            Remedy::Keep => decision.with_option("--keep", column),
            Remedy::Missing(word) => decision.with_option("--missing", word),
            Remedy::None => decision,
        }
    }
}

/// Returns the feature for a column, or the reason to exclude it. A categorical feature lists its most common values
/// first.
pub(crate) fn feature(
    column: &mut Column,
    column_override: ColumnOverride,
    context: Context<'_>,
    plan: &mut Plan<'_>,
) -> Result<FeatureSpec, LeftOut> {
    let is_numeric = match column_override {
        ColumnOverride::Ignore => return Err(LeftOut::on_request("is ignored on request")),
        ColumnOverride::Category => false,
        ColumnOverride::Number => true,
        ColumnOverride::Keep | ColumnOverride::Automatic => {
            column.texts == 0 || words::is_mostly_numeric(column, context.threshold.min_persons)
        }
    };
    let identifier = identifier(column, is_numeric);
    if column_override == ColumnOverride::Automatic {
        check_content(column, is_numeric, context.threshold)?;
        check_identifier(column, identifier, context.threshold, plan)?;
    }
    // If the user explicitly asked for the column, a leak causes only a warning.
    let keeps_leaks = context.keeps_leaks || column_override != ColumnOverride::Automatic;
    check_leak(column, identifier, Context { keeps_leaks, ..context }, plan)?;
    report_missing_markers(column, is_numeric, plan);
    if is_numeric {
        let evidence = code_evidence(column, identifier, context)
            .filter(|_| column_override != ColumnOverride::Number);
        let Some(evidence) = evidence else { return Ok(numeric(column, context, plan)) };
        report_category(column, evidence, plan);
    } else if column_override == ColumnOverride::Automatic
        && context.threshold.coverage(column) < MIN_COVERAGE
    {
        let reason = format!("has hardly any value that occurs in at least {}", context.threshold);
        return Err(LeftOut::new(reason, true));
    } else if column_override != ColumnOverride::Category
        && column.numbers.count > 0
        && column.values().count() > 2
    {
        let evidence = format!("it has {} among its numbers", words::quote_values(column.words()));
        report_category(column, &evidence, plan);
    }
    categories::feature(column, context.threshold).ok_or_else(|| {
        let reason = format!(
            "has no value that occurs in at least {}, and a model is not allowed to list rarer values",
            context.threshold
        );
        LeftOut { remedy: Remedy::None, ..LeftOut::new(reason, true) }
    })
}

/// Leaves out columns that are empty or constant, that contain dates or free text, or that mix non-numeric cells with
/// numbers written with a decimal comma.
fn check_content(column: &Column, is_numeric: bool, threshold: Threshold) -> Result<(), LeftOut> {
    if column.present() == 0 {
        return Err(LeftOut::new("is empty", false));
    }
    if column.missing == 0 && column.values().count() == 1 {
        return Err(LeftOut::new("is the same in every row", false));
    }
    if let Some(word) = words::word_among_decimal_commas(column) {
        let reason = format!(
            "has words such as {} among numbers with decimal commas",
            words::quote_values([word])
        );
        let remedy = Remedy::Missing(word.text.clone());
        return Err(LeftOut { remedy, ..LeftOut::new(reason, true) });
    }
    if is_numeric {
        return Ok(());
    }
    let inspected: Vec<&Value> = column.words().take(INSPECTED_VALUES).collect();
    let rows =
        |values: &mut dyn Iterator<Item = &&Value>| values.map(|value| value.rows).sum::<u64>();
    let is_date = |value: &&&Value| {
        matches!(Zone::default().cell_seconds(Cell::Text(value.text.as_bytes())), Number::Finite(_))
    };
    // The column counts as dates if more than 90 % of the inspected values' rows hold a date.
    if rows(&mut inspected.iter().filter(is_date)) * 10 > rows(&mut inspected.iter()) * 9 {
        let reason = format!(
            "holds dates; convert them to numbers under [tables] of the scenario, as in columns = {{ month = {{ expr \
             = \"month({})\" }} }}",
            reference(&column.name)
        );
        return Err(LeftOut::new(reason, true));
    }
    let words: usize = inspected.iter().map(|value| value.text.split_whitespace().count()).sum();
    if words >= SENTENCE_WORDS * inspected.len() && threshold.coverage(column) < GOOD_COVERAGE {
        return Err(LeftOut::new("is free text, which needs a text model", false));
    }
    Ok(())
}

/// Excludes a column that looks like an identifier, or warns if the evidence is weak.
fn check_identifier(
    column: &Column,
    identifier: Option<Identifier>,
    threshold: Threshold,
    plan: &mut Plan<'_>,
) -> Result<(), LeftOut> {
    let name = &column.name;
    match identifier {
        Some(Identifier::OfRows) if column.is_nearly_numeric() => Err(LeftOut::new(
            "has a different number in each row, like a row number or an identifier",
            false,
        )),
        Some(Identifier::OfRows) => Err(LeftOut::new(
            "has a different text in each row, like a name or an identifier",
            false,
        )),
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
            Err(LeftOut::new("looks like a repeated identifier of persons", false))
        }
        Some(Identifier::OfGroups) => {
            if column.values().count() >= MANY_VALUES
                && column.rows_per_value() <= MAX_ROWS_PER_PERSON
            {
                suggest_person(column, threshold, plan);
            }
            if column.values().count() >= MANY_VALUES && threshold.coverage(column) < MIN_COVERAGE {
                Err(LeftOut::new(
                    "looks like a repeated identifier with few rows for each value",
                    false,
                ))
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
) -> Result<(), LeftOut> {
    let name = &column.name;
    let reason = match context.outcomes.leak(column) {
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
            Some(
                "has the same target in all rows of each value, like a repeated identifier or a column derived from the target",
            )
        }
        Some(Leak::Derived) => Some(
            "gives the target away, like a column that is derived from it or filled in afterwards",
        ),
        Some(Leak::SeparatesClasses) => None,
    };
    if let Some(reason) = reason.filter(|_| !context.keeps_leaks) {
        return Err(LeftOut { is_leak: true, ..LeftOut::new(reason, true) });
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

/// Returns the evidence that a column's numbers are categorical codes, or `None` if they look like measurements.
fn code_evidence(
    column: &Column,
    identifier: Option<Identifier>,
    context: Context<'_>,
) -> Option<&'static str> {
    if !column.is_numeric()
        || !column.has_all_values
        || context.threshold.coverage(column) < GOOD_COVERAGE
    {
        None
    } else if identifier == Some(Identifier::OfGroups) {
        Some("it has repeated whole numbers and is named like an identifier")
    } else if codes::is_zero_padded(column) {
        Some("its numbers have leading zeros")
    } else if column.numbers.all_integers && codes::is_unordered(column, context.outcomes) {
        Some("the target depends on its values but not on their order")
    } else {
        None
    }
}

/// Reports missing-value markers that might be real values: any marker in a text column, and `none` or `nil` in a
/// numeric one.
fn report_missing_markers(column: &Column, is_numeric: bool, plan: &mut Plan<'_>) {
    let may_be_zero =
        |text: &str| ["none", "nil"].iter().any(|word| text.eq_ignore_ascii_case(word));
    let markers: Vec<&Value> = column
        .missing_markers()
        .filter(|marker| !is_numeric || may_be_zero(&marker.text))
        .collect();
    if !markers.is_empty() {
        let rows = count_of_rows(markers.iter().map(|marker| marker.rows).sum());
        let text = format!(
            "Column {:?} has {} in {rows}; such a cell is read as missing.",
            column.name,
            words::quote_values(markers)
        );
        plan.decisions.push(Decision::new(Topic::Words, &column.name, text));
    }
}

fn report_category(column: &Column, evidence: &str, plan: &mut Plan<'_>) {
    let text = format!("Column {:?} is read as a category, because {evidence}.", column.name);
    plan.decisions.push(
        Decision::new(Topic::Category, &column.name, text).with_option("--number", &column.name),
    );
}

/// Builds a numeric feature: cleans non-numeric cells, handles sentinels, and chooses bounds and transform.
fn numeric(column: &mut Column, context: Context<'_>, plan: &mut Plan<'_>) -> FeatureSpec {
    let name = column.name.clone();
    let mut cleaning = Cleaning::apply(column, ("--category", &name), &mut plan.decisions);
    if column.numbers.count == 0 {
        plan.clean(&name, &cleaning);
        return FeatureSpec::numeric(name, 0.0, 1.0, Transform::Identity);
    }
    let numbers = Measurements::new(column, Some(FEATURE_STRICTNESS));
    let mut feature_target_pairs = Vec::new();
    if context.outcomes.is_numeric {
        feature_target_pairs =
            context.outcomes.paired_with(column.sample.iter().map(|cell| cell.number));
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
            Decision::new(Topic::Bounds, &name, text).with_option("--missing", &texts.join(","))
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
    FeatureSpec::numeric(name, min, max, transform)
}
