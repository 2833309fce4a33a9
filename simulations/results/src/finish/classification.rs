//! Scores a classifier and the agencies' own models from their decisions. This module applies no model.

use tributary_data::Dataset;
use tributary_job::Job;
use tributary_model_assessment::baselines::Baselines;
use tributary_training::scoring::classes::{ClassScores, Decision};

use crate::summary::classification::{AgencyScores, Classification};

/// Scores the released model's decisions on the common test table, and on each agency's own rows in roster order. Returns
/// `None` if the model is no classifier.
pub(super) fn measure(
    job: &Job,
    (test, on_test): (&Dataset, &[Decision]),
    (own_tests, on_own_tests): (&[Option<Dataset>], &[Vec<Decision>]),
    baselines: &Baselines,
) -> Option<Classification> {
    let score = |decisions: &[Decision], blanks: u64| {
        Some(ClassScores::new(&job.spec().data.label, decisions)?.with_blanks(blanks))
    };
    let own_blanks = Vec::from_iter(
        own_tests.iter().map(|own| own.as_ref().map_or(0, Dataset::labelled_blanks)),
    );
    let test = score(on_test, test.labelled_blanks());
    let on_own_rows = score(&on_own_tests.concat(), own_blanks.iter().sum());
    let (mut agencies, mut all_alone, mut alone_blanks) = (Vec::new(), Vec::new(), 0);
    for (index, (entry, own)) in job.manifest().roster.iter().zip(on_own_tests).enumerate() {
        let (shared, alone) = if on_own_rows.is_some() {
            (score(own, own_blanks[index]), baselines.on_own_test(index))
        } else {
            (test.clone(), baselines.on_test(index))
        };
        let Some(shared) = shared else { continue };
        let alone = alone.map_or(&[][..], |alone| &alone.decisions);
        all_alone.extend_from_slice(alone);
        alone_blanks += if alone.is_empty() { 0 } else { shared.blank };
        agencies.push(AgencyScores {
            agency: entry.agency.clone(),
            records: entry.declared_records,
            test_records: shared.records,
            shared: shared.into(),
            alone: score(alone, 0).map(Into::into),
        });
    }
    let shared = on_own_rows.or_else(|| test.clone())?;
    Some(Classification { test, shared, alone: score(&all_alone, alone_blanks), agencies })
}
