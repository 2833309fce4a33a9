//! Checks jobs against their study before any agency is asked to accept them. Agencies repeat these checks.

use std::collections::BTreeMap;

use tributary_catalogue::{DatasetCard, TermsMatch, UnpublishedColumns, fit, review_reasons};
use tributary_job::{JobSpec, Operation};
use tributary_messages::{Diagnostic, note};
use tributary_store::Store;

use super::catalogue_text::group_by_key;
use super::{ApprovalState, StudyStatus, addressed_entries, addresses_agency, is_operator, status};
use crate::error::OperationError;
use crate::view::View;

/// Checks that a job may use its study, if it has one, and returns notes for the submitter. `kinds` are the operations
/// of the job's rounds.
///
/// # Errors
/// [`OperationError::Unknown`] for a study that is not known, [`OperationError::Invalid`] for one that does not cover
/// the job, [`OperationError::Refused`] for one that has ended, belongs to another user or was refused by an agency.
/// Several problems are combined into one `Refused` error, with a line for each.
pub async fn check_job(
    store: &Store,
    spec: &JobSpec,
    kinds: &[Operation],
    submitter: &str,
) -> Result<Vec<Diagnostic>, OperationError> {
    let Some(hash) = &spec.study else { return Ok(Vec::new()) };
    let view = &View::for_submitter(store, submitter);
    let status = status(view, hash).await?;
    let (short_hash, study) = (status.short_hash(), &status.study);
    let mut problems = Vec::new();
    if let Some(day) = &status.ended_on {
        let problem = if status.is_closed() {
            format!(
                "study {short_hash} was closed on {day}: ask for access again (`tributary study request`)"
            )
        } else {
            format!(
                "study {short_hash} ended on {day} when {} lost access: ask for access yourself (`tributary study request`)",
                status.submitter
            )
        };
        problems.push(OperationError::Refused(problem));
    } else if status.is_over {
        problems.push(OperationError::Refused(format!(
            "study {short_hash} was valid until {}: ask for access again (`tributary study request`)",
            study.until
        )));
    }
    if status.submitter != submitter && !is_operator(submitter) {
        problems.push(OperationError::Refused(format!(
            "study {short_hash} belongs to {}: ask for access yourself (`tributary study request`)",
            status.submitter
        )));
    }
    if let Some(project) = study.project.as_ref().filter(|_| study.project != spec.project) {
        let problem = format!("study {short_hash} is only for jobs of project {project}");
        problems.push(OperationError::Invalid(problem));
    }
    if study.dataset != spec.dataset {
        problems.push(OperationError::Invalid(format!(
            "study {short_hash} is about the dataset {}, but the job uses {}",
            study.dataset, spec.dataset
        )));
    }
    let disallowed = kinds.iter().filter(|kind| !study.operations.contains(kind));
    let disallowed: Vec<&str> = disallowed.copied().map(Operation::name).collect();
    if !disallowed.is_empty() {
        problems.push(OperationError::Invalid(format!(
            "study {short_hash} does not allow {}, which the job needs: request a study whose `operations` also \
             include these",
            disallowed.join(", ")
        )));
    }
    if !spec.privacy.mode.is_private() {
        problems.push(OperationError::Invalid(format!(
            "study {short_hash} allows epsilon {} at most, and a job of mode \"none\" has no finite epsilon",
            study.epsilon
        )));
    }
    problems.extend(refusals(view, spec, &status).await?.into_iter().map(OperationError::Refused));
    if problems.len() > 1 {
        let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
        return Err(OperationError::Refused(lines.join("\n")));
    }
    if let Some(only) = problems.pop() {
        return Err(only);
    }
    let without_approval =
        spec.agencies.iter().filter(|agency| status.exclusion_reason(agency).is_some());
    let without_approval: Vec<&str> = without_approval.map(String::as_str).collect();
    let mut notes = uncovered_column_notes(view, spec, &status).await?;
    if let Some(base) = study.unlisted_base(&spec.model) {
        notes.push(note!(
            "outside_study",
            "the job uses the pretrained model {base}, which study {short_hash} does not name: the job waits for a \
             data steward at each agency"
        ));
    }
    notes.extend(note_reviews(spec));
    if !without_approval.is_empty() {
        notes.push(note!(
            "study_not_approved",
            "study {short_hash} is not approved at {}; `tributary study status {short_hash}` shows the reasons",
            without_approval.join(", ")
        ));
    }
    Ok(notes)
}

/// Returns a note for each property of a job that no approval of its study covers.
pub fn note_reviews(spec: &JobSpec) -> impl Iterator<Item = Diagnostic> {
    // Only each agency knows whether its approval covers custom networks.
    review_reasons(spec, true).map(|reason| {
        let why = reason.describe_for_submitter();
        note!(
            "steward_needed",
            "{why}: the job waits for a data steward at each agency, even under an approved study"
        )
    })
}

/// Returns one line per reason, listing the job's agencies that refused the study, whose terms of use exclude the
/// study, or to which the study is not addressed.
async fn refusals(
    view: &View,
    spec: &JobSpec,
    status: &StudyStatus,
) -> Result<Vec<String>, OperationError> {
    let entries = addressed_entries(view, &status.study).await?;
    let reasons = spec.agencies.iter().filter_map(|agency| {
        let entry = entries.iter().find(|entry| entry.report.agency.as_str() == agency);
        Some((
            refusal_at(status, agency, entry.and_then(|entry| entry.card.as_ref()))?,
            agency.as_str(),
        ))
    });
    let line = |(why, agencies): (String, Vec<&str>)| format!("at {}: {why}", agencies.join(", "));
    Ok(group_by_key(reasons).into_iter().map(line).collect())
}

/// Returns why an agency with this dataset card refuses every job of a study; `None` if it has approved the study or
/// may yet do so.
pub fn refusal_at(
    status: &StudyStatus,
    agency: &str,
    card: Option<&DatasetCard>,
) -> Option<String> {
    let short_hash = status.short_hash();
    if !addresses_agency(&status.study, agency) {
        return Some(format!("study {short_hash} does not name the agency"));
    }
    if let Some(TermsMatch::Excluded(codes)) = card.map(|card| fit(&card.terms, &status.study)) {
        return Some(format!(
            "the dataset's terms exclude study {short_hash}: {}",
            codes.join("; ")
        ));
    }
    let answer = status.agencies.iter().find(|one| one.agency == agency)?;
    matches!(answer.standing, ApprovalState::Refused | ApprovalState::Terms)
        .then(|| format!("study {short_hash} is {}", answer.describe()))
}

/// Returns notes on columns that the study's approval does not cover. A job that reads such a column needs its own
/// approval from the data stewards.
async fn uncovered_column_notes(
    view: &View,
    spec: &JobSpec,
    status: &StudyStatus,
) -> Result<Vec<Diagnostic>, OperationError> {
    let (short_hash, study) = (status.short_hash(), &status.study);
    // The study need not list the column that identifies persons, because each agency's policy governs its use.
    let person_column = spec.person_column().map(String::as_str);
    let uncovered = study.uncovered_columns(spec, person_column);
    if !uncovered.is_empty() {
        return Ok(vec![note!(
            "outside_study",
            "the job reads {}, which study {short_hash} does not name: the job waits for a data steward at each \
             agency",
            uncovered.join(", ")
        )]);
    }
    let mut by_columns: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for entry in addressed_entries(view, study).await? {
        let agency = entry.report.agency.as_str();
        if !spec.agencies.iter().any(|named| named == agency) {
            continue;
        }
        let UnpublishedColumns { mut hidden, not_on_card } = UnpublishedColumns::from_job(
            &spec.at_agency(agency),
            entry.card.as_ref(),
            person_column,
        );
        // A study that lists no columns covers only those that the dataset card shows.
        if study.columns.is_empty() {
            hidden.extend(not_on_card);
        }
        if !hidden.is_empty() {
            by_columns.entry(hidden.join(", ")).or_default().push(agency.to_owned());
        }
    }
    let note = |(columns, agencies): (String, Vec<String>)| {
        let agencies = agencies.join(", ");
        note!(
            "column_unpublished",
            "no dataset card of {agencies} shows {columns}: the job waits for a data steward at those agencies, \
             even if they have approved the study"
        )
    };
    Ok(by_columns.into_iter().map(note).collect())
}
