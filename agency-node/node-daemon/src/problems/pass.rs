//! The pass over one dataset, which produces all findings about its data from the rows that jobs use. It writes nothing.

use std::path::Path;

use tributary_data::DataError;
use tributary_data::records::{Extent, Records};
use tributary_profile::conformance::{self, Conformance, FindingKind};

use super::baseline::Size;
use super::basis::Basis;
use super::problem::{CHANGED_FORMAT, Effect, MISSING_COLUMN, UNREADABLE_SOURCE};
use super::stored::{Findings, Remark};
use super::subject::Subject;
use super::{copies, database, source, units, values};
use crate::clock::timestamp;
use crate::datasets::declared::shortfall_warning;
use crate::datasets::duplicates::Content;

/// Reads a whole dataset. `basis` must be older than this call, so that a change during the pass outdates the findings.
pub(super) fn run(subject: &Subject<'_>, basis: Basis) -> (Findings, Option<Conformance>) {
    let mut findings = Findings { basis, checked: Some(timestamp()), ..Findings::default() };
    let Subject { row, card, .. } = *subject;
    let of_source = source::find(row, card, Extent::Full);
    let has_cause = of_source.as_ref().is_some_and(|problem| problem.effect.fails_checks());
    findings.problems.extend(of_source);
    source::find_outdated_texts(row, &mut findings);
    let records = row.records().and_then(|records| records.snapshot().map_err(|e| e.to_string()));
    let read = records.and_then(|records| {
        read_rows(subject, &records, has_cause, &mut findings).map_err(|e| e.to_string())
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
pub(super) fn bring_up_to_date(subject: &Subject<'_>, stored: Option<Findings>) -> Findings {
    let basis = Basis::for_view(subject);
    match stored {
        Some(stored) if basis.may_equal(&stored.basis) => stored,
        _ if basis.is_small() => run(subject, basis).0,
        stored => skim(subject, Findings { is_outdated: true, ..stored.unwrap_or_default() }),
    }
}

/// Replaces those of the earlier findings that the start of a file shows.
pub(super) fn skim(subject: &Subject<'_>, mut findings: Findings) -> Findings {
    let Subject { row, card, .. } = *subject;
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
    subject: &Subject<'_>,
    records: &Records,
    mut has_cause: bool,
    findings: &mut Findings,
) -> Result<Conformance, DataError> {
    let Subject { data_dir, row, .. } = *subject;
    let name = row.name.as_str();
    let has_identity = subject.protects_persons || row.source.key.is_some();
    findings.problems.extend(database::find(row));
    findings.problems.extend(copies::find(row, records, has_identity));
    findings.problems.extend(units::find_known(data_dir, (row, records), &subject.compared));
    findings.problems.extend(source::find_row_effects(row));
    source::find_misread_rows(name, records, findings);

    let used = units::examine(data_dir, row, records, &subject.terms)?;
    let is_loss_explained = used.problems.iter().any(|problem| problem.effect == Effect::LostRows);
    findings.problems.extend(used.problems);
    findings.problems.extend(values::find_excess(row, used.rows));
    // An agency may declare far more on purpose, so this is no problem.
    findings.remarks.extend(shortfall_warning(row.declared_records, used.rows).map(Remark::Rows));
    findings.counts = used.lines;

    let codebook = subject.codebook();
    findings.problems.extend(source::find_open_time_unit(name, records, &codebook));
    let conformance = conformance::compare(&used.records, &codebook)?;
    findings.shares = conformance.shares();
    // Without a header, a column may first appear after the rows that the search for missing columns reads. A draft is judged
    // by its single columns.
    if has_cause
        && (conformance.absent.is_empty() || subject.is_draft)
        && records.columns()?.is_none()
    {
        has_cause &= findings.problems.extract_if(.., |it| it.code == MISSING_COLUMN).count() == 0;
    }
    // The comparison covers only the person column that the card names.
    let person = subject.person_column.filter(|it| Some(*it) != codebook.person.as_deref());
    let variants = person.and_then(|person| {
        conformance::count_persons(&used.records, person).ok()?.find_variants(person)
    });
    // A job may name a column that cannot be read. The node then refuses that job, and the dataset has no problem.
    let usable = used.records.clone().without_unusable(&conformance.files);
    let compare = |targets| conformance::compare_code_targets(&usable, &codebook, targets);
    let targets = subject.code_targets;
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
            Some(mut problem) if !is_consequence => {
                if !subject.is_draft && values::is_accepted(&problem, records) {
                    problem.effect = Effect::Attention;
                }
                findings.problems.push(problem);
            }
            _ => findings.remarks.push(values::to_remark(finding)),
        }
    }
    let is_explained = has_cause || is_loss_explained || used.rows == 0;
    let found = (findings.basis.source, &findings.problems[..]);
    findings.size = Some(Size::new(subject, found, used.rows, is_explained));
    if conformance.rows > 0 && subject.has_other_budget {
        findings.content = Content::read(Path::new(&row.path), &row.source).ok();
    }
    Ok(conformance)
}
