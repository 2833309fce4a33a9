//! The pass over one dataset, which produces all findings about its data from the rows that jobs use. It writes nothing.

use std::path::Path;

use tributary_data::DataError;
use tributary_data::records::{Extent, Records};
use tributary_profile::conformance::{self, Conformance, FindingKind};

use super::baseline::Size;
use super::basis::Basis;
use super::inputs::Inputs;
use super::problem::{CHANGED_FORMAT, Effect, MISSING_COLUMN, UNREADABLE_SOURCE};
use super::stored::{Findings, Remark};
use super::{copies, database, source, units, values};
use crate::clock::timestamp;
use crate::datasets::declared::shortfall_warning;
use crate::datasets::duplicates::Content;
use crate::state::storage::DatasetRow;

/// Reads a whole dataset. `basis` must be older than this call, so that a change during the pass outdates the findings.
pub(super) fn run(
    inputs: &Inputs,
    row: &DatasetRow,
    basis: Basis,
) -> (Findings, Option<Conformance>) {
    let mut findings = Findings { basis, checked: Some(timestamp()), ..Findings::default() };
    let card = inputs.cards.get(&row.name).map(String::as_str);
    let of_source = source::find(row, card, Extent::Full);
    let has_cause = of_source.as_ref().is_some_and(|problem| problem.effect.fails_checks());
    findings.problems.extend(of_source);
    source::find_outdated_texts(row, &mut findings);
    let records = row.records().and_then(|records| records.snapshot().map_err(|e| e.to_string()));
    let read = records.and_then(|records| {
        read_rows(inputs, row, &records, has_cause, &mut findings).map_err(|e| e.to_string())
    });
    match read {
        Ok(conformance) => (findings, Some(conformance)),
        Err(error) => {
            findings.problems.extend((!has_cause).then(|| source::unreadable(row, &error)));
            (findings, None)
        }
    }
}

/// Returns the findings for a view: the stored ones if they are current, and otherwise as much as can be read at once.
pub(super) fn bring_up_to_date(
    inputs: &Inputs,
    row: &DatasetRow,
    stored: Option<Findings>,
) -> Findings {
    let basis = Basis::for_view(inputs, row);
    match stored {
        Some(stored) if basis.may_equal(&stored.basis) => stored,
        _ if basis.is_small() => run(inputs, row, basis).0,
        stored => skim(inputs, row, Findings { is_outdated: true, ..stored.unwrap_or_default() }),
    }
}

/// Replaces those of the earlier findings that the start of a file shows.
pub(super) fn skim(inputs: &Inputs, row: &DatasetRow, mut findings: Findings) -> Findings {
    let card = inputs.cards.get(&row.name).map(String::as_str);
    let found = source::find(row, card, Extent::FirstRows);
    if found.is_some() || !source::is_database(row) {
        let replaced = [UNREADABLE_SOURCE, MISSING_COLUMN, CHANGED_FORMAT, source::MISREAD_CELLS];
        findings.problems.retain(|problem| !replaced.contains(&problem.code.as_str()));
    }
    findings.problems.extend(found);
    findings
}

/// Adds the findings about rows. If the source as a whole has a problem, that is the cause of values that do not fit.
fn read_rows(
    inputs: &Inputs,
    row: &DatasetRow,
    records: &Records,
    mut has_cause: bool,
    findings: &mut Findings,
) -> Result<Conformance, DataError> {
    let name = row.name.as_str();
    let has_identity = inputs.protects_persons(name) || row.source.key.is_some();
    findings.problems.extend(database::find(row));
    findings.problems.extend(copies::find(row, records, has_identity));
    let (data_dir, ledger) = (inputs.dir.path(), &inputs.ledger);
    let others = (inputs.datasets.as_slice(), &inputs.withdrawn);
    findings.problems.extend(units::find_known(data_dir, (row, records), others, ledger));
    findings.problems.extend(source::find_row_effects(row));
    source::find_misread_rows(name, records, findings);

    let used = units::examine(data_dir, row, records, ledger)?;
    let is_loss_explained = used.problems.iter().any(|problem| problem.effect == Effect::LostRows);
    findings.problems.extend(used.problems);
    findings.problems.extend(values::find_excess(row, used.rows));
    // An agency may declare far more on purpose, so this is no problem.
    findings.remarks.extend(shortfall_warning(row.declared_records, used.rows).map(Remark::Rows));
    findings.counts = used.lines;

    let codebook = inputs.card(name).map(|card| card.codebook()).unwrap_or_default();
    let conformance = conformance::compare(&used.records, &codebook)?;
    findings.shares = conformance.shares();
    // Without a header, a column may first appear after the rows that the search for missing columns reads.
    if has_cause && conformance.absent.is_empty() && records.columns()?.is_none() {
        has_cause &= findings.problems.extract_if(.., |it| it.code == MISSING_COLUMN).count() == 0;
    }
    // The comparison covers only the person column that the card names.
    let person = inputs.person_column(name).filter(|it| Some(*it) != codebook.person.as_deref());
    let variants = person.and_then(|person| {
        conformance::count_persons(&used.records, person).ok()?.find_variants(person)
    });
    // A job may name a column that cannot be read. The node then refuses that job, and the dataset has no problem.
    let usable = used.records.clone().without_unusable(&conformance.files);
    let compare = |targets| conformance::compare_code_targets(&usable, &codebook, targets);
    let targets = inputs.code_targets(name);
    let of_targets = compare(targets).unwrap_or_else(|_| {
        targets.chunks(1).flat_map(|one| compare(one).unwrap_or_default()).collect()
    });
    for finding in conformance.findings(&codebook).into_iter().chain(variants).chain(of_targets) {
        let is_consequence = match finding.kind {
            FindingKind::IdentifierVariants => false,
            FindingKind::NoRows => has_cause || is_loss_explained,
            _ => has_cause,
        };
        match values::to_problem(name, &finding, &conformance, &codebook) {
            Some(problem) if !is_consequence => findings.problems.push(problem),
            _ => findings.remarks.push(values::to_remark(finding)),
        }
    }
    let is_explained = has_cause || is_loss_explained || used.rows == 0;
    let found = (findings.basis.source, &findings.problems[..]);
    findings.size = Some(Size::new((inputs, row), found, used.rows, is_explained));
    if conformance.rows > 0 && inputs.with_other_budget(name).next().is_some() {
        findings.content = Content::read(Path::new(&row.path), &row.source).ok();
    }
    Ok(conformance)
}
