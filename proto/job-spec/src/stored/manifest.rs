//! Refuses a manifest whose version has no rules for its kind of job.

use crate::family::trees::Method;
use crate::manifest::{Manifest, ManifestError};
use crate::spec::SpecError;
use crate::version::Version;

impl Manifest {
    /// Checks that `version`, the manifest's own, can plan the job.
    pub(crate) fn check_supported_by(&self, version: Version) -> Result<(), ManifestError> {
        let (spec, number) = (&self.spec, version.number());
        let (family, section) = (spec.model.family(), &spec.secure_aggregation);
        let has_newer_trees = family.forest().is_some_and(|trees| trees.method != Method::Random);
        let sets_attempts = section.reserve_spare_attempts || section.always_allow_dropouts;
        let training = &spec.training;
        let measures = training.calibration_rounds
            + training.tail_round_count()
            + training.centring_rounds.unwrap_or(0)
            > 0;
        let kinds = [
            (spec.is_query(), 5, "query", "queries"),
            (spec.study.is_some(), 6, "study", "studies"),
            (spec.names_groups(), 7, "data.groups", "groups for fairness checks"),
            (family.custom_network().is_some(), 8, "model.family", "custom networks"),
            (family.forest().is_some(), 12, "model.family", "trees"),
            (has_newer_trees, 13, "model.method", "greedy or centred trees"),
            (sets_attempts, 13, "secure_aggregation", "a choice of how attempts are charged"),
            (spec.continuation.is_some(), 16, "continuation", "completing another job's plan"),
            (
                training.local.is_some_and(|local| local.steps.is_some()),
                19,
                "training.local.steps",
                "it",
            ),
            (
                measures && spec.privacy.compact.is_some(),
                19,
                "privacy.compact",
                "it with calibration, tail or centring rounds",
            ),
        ];
        for (is_used, since, field, name) in kinds {
            if is_used && number < since {
                let text = format!("version {number} of the manifest does not support {name}");
                return Err(SpecError::new(field, text).into());
            }
        }
        let Some(start) = &self.start else { return Ok(()) };
        let unsupported = if !version.supports_continuation() {
            "continuing another job"
        } else if !version.lists_stages() && !start.stages.is_empty() {
            "a list of stages"
        } else if !version.keeps_statistics_version() && start.statistics_version.is_some() {
            "statistics_version"
        } else {
            return Ok(());
        };
        Err(ManifestError::Start(format!("version {number} does not support {unsupported}")))
    }
}
