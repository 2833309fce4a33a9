//! Checks a job's purpose against the terms of use of every dataset in the model that it builds on.
//!
//! An agency checks only the terms of the dataset that a job reads. The earlier datasets may belong to other agencies,
//! so the aggregator checks theirs.

use std::collections::BTreeSet;

use tributary_catalogue::{InheritedTerms, Study, Terms, TermsMatch, fit};
use tributary_messages::{Diagnostic, warning};
use tributary_model_files::provenance::Lineage;
use tributary_store::{Job, Store};

use crate::error::OperationError;
use crate::view::View;

/// Checks a job that continues the model of `earlier`, or has it as its base. `own` are the terms of the job's datasets.
/// Returns a warning about conditions that neither a program nor the job's stewards check.
///
/// # Errors
/// [`OperationError::Refused`] if the terms exclude the study or call for one, or if the lineage cannot be built.
pub async fn check(
    store: &Store,
    earlier: &Job,
    study: Option<&Study>,
    own: &[&Terms],
) -> Result<Option<Diagnostic>, OperationError> {
    let lineage = match super::load_cached(store, earlier).await {
        // Terms come from source statements, so a job without any has none to lose.
        Err(OperationError::Refused(_)) if store.sources(&earlier.id).await?.is_empty() => {
            return Ok(None);
        }
        lineage => lineage?,
    };
    // A lineage ends at a stage that ran elsewhere, although stages before that one may have run here.
    let mut lineages = Vec::new();
    for hash in lineage.earlier.last().unwrap_or(&lineage).base_jobs.clone() {
        if let Some(job) = super::find_by_hash(&View::unrestricted(store), &hash).await? {
            lineages.push(super::load_cached(store, &job).await?);
        }
    }
    lineages.push(lineage);
    let datasets = lineages.iter().flat_map(Lineage::datasets_in_model);
    let inherited = datasets.filter_map(|(_, used)| Some(&used.card.as_ref()?.terms));
    judge(&earlier.id, &inherited.collect::<Vec<_>>(), study, own).map_err(OperationError::Refused)
}

fn judge(
    id: &str,
    inherited: &[&Terms],
    study: Option<&Study>,
    own: &[&Terms],
) -> Result<Option<Diagnostic>, String> {
    let own_terms = InheritedTerms::combine(own.iter().copied());
    let (mut excluding, mut unreviewed) = (BTreeSet::new(), BTreeSet::new());
    for &terms in inherited.iter().filter(|terms| !terms.is_unrestricted()) {
        // The job's stewards review the terms of its own datasets, and so all terms that add nothing to those.
        let is_reviewed = InheritedTerms::combine(own.iter().copied().chain([terms])) == own_terms;
        match study.map(|study| fit(terms, study)) {
            Some(TermsMatch::Excluded(codes)) => excluding.extend(codes),
            Some(TermsMatch::NeedsReview(codes)) if !is_reviewed => unreviewed.extend(codes),
            None if !is_reviewed => {
                return Err(format!(
                    "the model of {id} may be used only on these terms: {}. Submit the job in a study that fits them \
                     (`tributary study request`)",
                    InheritedTerms::combine(inherited.iter().copied()).describe()
                ));
            }
            _ => {}
        }
    }
    if !excluding.is_empty() {
        return Err(format!(
            "the terms of the data in the model of {id} exclude this study: {}. Build on another model, or request a \
             study that fits them",
            Vec::from_iter(excluding).join("; ")
        ));
    }
    let conditions = Vec::from_iter(unreviewed).join("; ");
    Ok((!conditions.is_empty()).then(|| {
        warning!(
            "inherited_terms",
            "the study must also meet these terms of the model of {id}: {conditions}"
        )
    }))
}
