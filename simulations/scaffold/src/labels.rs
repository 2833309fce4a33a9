//! Reads the columns of a job's label once more: for the follow-up times, and for the rows that have no usable label
//! according to the card.
//!
//! A node skips such rows, whereas a simulation refuses them, so the scenario gets a filter.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::Classes;
use tributary_data::source::{Number, Row};
use tributary_drafting::{Decision, TableHints, Target, Topic};
use tributary_federation::error::{SimulationError, join_truncated};
use tributary_federation::tables::text_table::TextTable;
use tributary_profile::training::{TrainingProposal, literal, reference};
use tributary_profile::wording::count_of_rows;
use tributary_value::matching::{ValueIndex, is_missing};

use crate::source::Source;

/// The rows that a scenario does not use.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    /// Expressions that are true for all other rows.
    pub conditions: Vec<String>,
    pub decisions: Vec<Decision>,
    /// Whether rows have none of a classifier's classes. They pass the conditions, because test rows must be scored.
    pub has_unlisted_labels: bool,
}

/// What a job requires of a cell.
enum Requirement {
    /// Nothing.
    Nothing,
    /// Anything, unless the card declares it missing. The proposal has dealt with all other cells.
    NotMarked,
    /// Any value.
    Present,
    /// One of these values.
    Listed(ValueIndex),
    /// One of these classes.
    Class(Classes),
    /// A number that passes this test.
    Number(fn(f64) -> bool),
}

/// Returns the follow-up times by the text of the target. The map is empty unless the duration column is proposed.
///
/// # Errors
/// If the table cannot be read.
pub(super) fn read_durations(
    source: &Source<'_>,
    proposal: &TrainingProposal,
) -> Result<BTreeMap<String, Vec<f64>>, SimulationError> {
    let mut durations: BTreeMap<String, Vec<f64>> = BTreeMap::new();
    let duration =
        source.resolved.duration.as_ref().filter(|name| proposal.hints.is_proposed(name));
    let bounds = duration.and_then(|name| proposal.codebook.columns.get(name)?.number.as_ref());
    let (Some(target), Some(duration), Some(bounds)) = (&source.resolved.target, duration, bounds)
    else {
        return Ok(durations);
    };
    let (mut table, mut scratch) =
        (TextTable::open_columns(source.file, &[target, duration])?, Vec::new());
    while let Some(row) = table.next()? {
        // Larger numbers are codes for "unknown".
        if let Number::Finite(time) = row.number(1)
            && time <= bounds.max
        {
            let label = String::from_utf8_lossy(row.cell(0).text(&mut scratch)).into_owned();
            durations.entry(label).or_default().push(time);
        }
    }
    Ok(durations)
}

/// Whether the target is that of a classifier which names all of its classes.
pub(super) fn lists_classes(target: &Target) -> bool {
    match target {
        Target::Titled(spec) => spec.positive.is_none() || spec.negative.is_some(),
        other => matches!(other, Target::Pair { .. } | Target::Classes(_)),
    }
}

/// Finds the rows whose target, duration, exposure or person is unusable according to the card beside the table.
///
/// # Errors
/// If the table cannot be read, or no row is usable.
pub(super) fn find_unusable_rows(
    source: &Source<'_>,
    label: &String,
    target: &Target,
    hints: &TableHints,
) -> Result<Skipped, SimulationError> {
    let listed = |values: &[&String]| {
        Requirement::Listed(ValueIndex::new((0..).zip(values.iter().map(|value| value.as_str()))))
    };
    let has_classes = lists_classes(target);
    let (target, follow_up) = match target {
        Target::Pair { positive, negative } => (listed(&[positive, negative]), None),
        Target::OneAgainstRest { .. } => (Requirement::Present, None),
        Target::Classes(classes) => (listed(&Vec::from_iter(classes)), None),
        Target::Titled(spec) => {
            let classes = spec.to_label().map(|label| Classes::from_label(&label, false));
            (classes.map_or(Requirement::Present, Requirement::Class), None)
        }
        // A record trains the targets for which it has a label.
        Target::Several(_) => (Requirement::Nothing, None),
        Target::Number { .. } => (Requirement::Number(|_| true), None),
        Target::Count { exposure, .. } => (
            Requirement::Number(|count| count >= 0.0 && count.fract() == 0.0),
            exposure.as_ref().map(|name| (name, Requirement::Number(|amount| amount > 0.0))),
        ),
        Target::Event { positive, negative, duration, .. } => (
            negative
                .as_ref()
                .map_or(Requirement::Present, |negative| listed(&[positive, negative])),
            Some((duration, Requirement::Number(|time| time >= 0.0))),
        ),
    };
    let person = source.resolved.person.as_ref().map(|name| (name, Requirement::NotMarked));
    let mut skipped = Skipped::default();
    for (column, requirement) in [(label, target)].into_iter().chain(follow_up).chain(person) {
        if matches!(requirement, Requirement::Nothing) {
            continue;
        }
        // The base of a stage, or a public list of codes, takes the place of a card.
        let is_listed = column == label && !source.resolved.codes.is_empty();
        let inherited = (is_listed || source.resolved.earlier.is_some()).then(ColumnCard::default);
        let Some(card) = source.card.columns.get(column).or(inherited.as_ref()) else { continue };
        let requirement =
            if hints.is_proposed(column) { Requirement::NotMarked } else { requirement };
        if !matches!(requirement, Requirement::NotMarked) || !card.missing.is_empty() {
            skipped.add_column(source, column, &requirement, has_classes && column == label)?;
        }
    }
    Ok(skipped)
}

impl Skipped {
    fn add_column(
        &mut self,
        source: &Source<'_>,
        column: &str,
        requirement: &Requirement,
        has_classes: bool,
    ) -> Result<(), SimulationError> {
        // A filter sees the file's own cells, so read them side by side with those to which the card is applied.
        let without_card = source.file.clone().with_codebook(&Codebook::default());
        let mut raw_table = TextTable::open_columns(&without_card, &[column])?;
        let mut table = TextTable::open_columns(source.file, &[column])?;
        let (mut spellings, mut unexpected) = (BTreeSet::new(), BTreeSet::new());
        let (mut usable_rows, mut missing_rows, mut unexpected_rows) = (0, 0, 0);
        let mut scratch = Vec::new();
        while let (Some(row), Some(raw)) = (table.next()?, raw_table.next()?) {
            if requirement.admits(row, raw, &mut scratch) {
                usable_rows += 1;
                continue;
            }
            let spelling = String::from_utf8_lossy(raw.cell(0).text(&mut scratch)).into_owned();
            if is_absent(row, &mut scratch) {
                missing_rows += 1;
            } else {
                unexpected_rows += 1;
                unexpected.insert(format!("{spelling:?}"));
                if has_classes {
                    self.has_unlisted_labels = true;
                    continue;
                }
            }
            spellings.insert(spelling);
        }
        let unexpected = join_truncated(unexpected, ", ");
        let is_listed = source.resolved.is_target(column) && !source.resolved.codes.is_empty();
        let origin = if is_listed { "list of codes" } else { "card" };
        if usable_rows == 0 {
            let problem =
                format!("no row of column {column:?} has a value that its {origin} allows");
            let found =
                if unexpected_rows > 0 { format!("; it has {unexpected}") } else { String::new() };
            return Err(
                source.error(&format!("{problem}{found}. Correct the {origin} or the table"))
            );
        }
        if missing_rows + unexpected_rows == 0 {
            return Ok(());
        }
        let (name, texts) = (reference(column), spellings.iter().filter(|text| !text.is_empty()));
        let literals: Vec<String> = texts.map(|text| literal(text)).collect();
        self.conditions.push(format!("not missing({name})"));
        if !literals.is_empty() {
            self.conditions.push(format!("not in({name}, {})", literals.join(", ")));
        }
        let mut report = |problem: String, is_warning: bool| {
            let fate = if has_classes && is_warning { "trained on" } else { "used" };
            let text = format!("Column {column:?} {problem}; such rows are not {fate}.");
            self.decisions.push(Decision::new(Topic::Rows, column, text).warn_if(is_warning));
        };
        if missing_rows > 0 && !matches!(requirement, Requirement::NotMarked) {
            report(format!("is missing in {}", count_of_rows(missing_rows)), false);
        }
        if unexpected_rows > 0 {
            let rows = count_of_rows(unexpected_rows);
            report(
                format!(
                    "has {unexpected} in {rows}, which its {origin} or its role does not allow"
                ),
                true,
            );
        }
        Ok(())
    }
}

impl Requirement {
    /// Whether the only cell of `row` meets the requirement. `raw` is that row before the card is applied.
    fn admits(&self, row: &Row, raw: &Row, scratch: &mut Vec<u8>) -> bool {
        match self {
            Self::Nothing => true,
            Self::Class(classes) => classes.find(row.cell(0).text(scratch)).is_some(),
            Self::NotMarked => {
                !row.cell(0).text(scratch).is_empty() || raw.cell(0).text(scratch).is_empty()
            }
            Self::Present => !is_absent(row, scratch),
            Self::Listed(values) => values.find(row.cell(0).text(scratch)).is_some(),
            Self::Number(test) => matches!(row.number(0), Number::Finite(number) if test(number)),
        }
    }
}

/// Whether the only cell of `row` is empty or holds a conventional marker such as `NA`.
fn is_absent(row: &Row, scratch: &mut Vec<u8>) -> bool {
    let text = row.cell(0).text(scratch);
    text.is_empty() || is_missing(text)
}
