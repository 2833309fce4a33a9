//! Scores a classifier and the agencies' own models from their decisions. This module applies no model.

use tributary_diagnostics::baselines::Baselines;
use tributary_job::Job;
use tributary_training::scoring::classes::{ClassScores, Decision};

use crate::summary::classification::{AgencyScores, Classification};

/// Scores the released model's decisions on the common test table, and on each agency's own rows in roster order. Returns
/// `None` if the model is no classifier.
pub(super) fn measure(
    job: &Job,
    on_test: &[Decision],
    on_own_tests: &[Vec<Decision>],
    baselines: &Baselines,
) -> Option<Classification> {
    let score = |decisions: &[Decision]| ClassScores::new(&job.spec().data.label, decisions);
    let (test, on_own_rows) = (score(on_test), score(&on_own_tests.concat()));
    let (mut agencies, mut all_alone) = (Vec::new(), Vec::new());
    for (index, (entry, own)) in job.manifest().roster.iter().zip(on_own_tests).enumerate() {
        let (shared, alone) = if on_own_rows.is_some() {
            (score(own), baselines.on_own_test(index))
        } else {
            (test.clone(), baselines.on_test(index))
        };
        let Some(shared) = shared else { continue };
        let alone = alone.map_or(&[][..], |alone| &alone.decisions);
        all_alone.extend_from_slice(alone);
        agencies.push(AgencyScores {
            agency: entry.agency.clone(),
            records: entry.declared_records,
            test_records: shared.records,
            shared: shared.into(),
            alone: score(alone).map(Into::into),
        });
    }
    let shared = on_own_rows.or_else(|| test.clone())?;
    Some(Classification { test, shared, alone: score(&all_alone), agencies })
}
