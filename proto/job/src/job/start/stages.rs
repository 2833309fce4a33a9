//! Derives the list of earlier stages in a manifest from the job that it continues.
//!
//! Each party derives the list again from the predecessor's manifest, whose own list that job's parties have checked. So
//! a manifest's list covers the whole chain, although an offer carries only one earlier manifest. Nodes do not know
//! the predecessor's keys, so only that job's evidence and roster prove that the aggregator has not invented it.

use tributary_dp::Unit;

use super::StartError;
use crate::job::Job;
use crate::manifest::Start;
use crate::plan::PlanError;
use crate::spec::stage::{Content, Guarantee, Holdout, MAX_STAGES, Stage};
use crate::version::Version;

impl Job {
    /// Returns the stages of this job's model, oldest first: those that its manifest lists, and then the job itself.
    ///
    /// # Errors
    /// If the privacy accountant fails.
    pub fn stages(&self) -> Result<Vec<Stage>, PlanError> {
        let (spec, start) = (self.spec(), self.manifest().start.as_ref());
        let version = self.plan().main().version;
        let unit = match spec.unit() {
            Unit::Record if spec.data.is_language_model() && !version.protects_texts() => {
                "a window"
            }
            Unit::Record => "a record",
            Unit::Person => "a person",
            Unit::Silo => "an agency",
        };
        let guarantee = self.plan().epsilon()?.map(|cost| Guarantee {
            epsilon: cost.epsilon,
            delta: cost.delta,
            unit: unit.to_owned(),
            person_column: spec.data.person_column.clone().filter(|_| spec.unit() == Unit::Person),
        });
        let own = Stage {
            job: spec.name.clone(),
            job_hash: self.hash().to_string(),
            continues: start.is_some(),
            dataset: spec.dataset.clone(),
            content: if spec.only_evaluates() {
                Content::Nothing
            } else {
                Content::from_data(&spec.data)
            },
            agencies: spec.agencies.clone(),
            mode: spec.privacy.mode.name().to_owned(),
            guarantee,
            // Manifest version 1 selected other records.
            holdout: Holdout::from_spec(spec).filter(|_| version.numbers_equal_records()),
        };
        Ok(start.into_iter().flat_map(|start| start.stages.clone()).chain([own]).collect())
    }
}

impl Start {
    /// Lists the stages of the starting model, which are given oldest first. Only the newest [`MAX_STAGES`] are kept.
    #[must_use]
    pub fn with_stages(self, mut stages: Vec<Stage>) -> Self {
        stages.drain(..stages.len().saturating_sub(MAX_STAGES));
        Self { stages, ..self }
    }

    /// Lists the stages of the predecessor's model, if a manifest of this version has such a list.
    pub(super) fn with_stages_of(
        self,
        predecessor: &Job,
        version: u32,
    ) -> Result<Self, StartError> {
        if version < Version::FOURTEEN.number() {
            return Ok(self.with_stages(Vec::new()));
        }
        Ok(self.with_stages(predecessor.stages().map_err(|error| StartError(error.to_string()))?))
    }

    /// Checks that the listed stages are those of the predecessor's model.
    pub(super) fn check_stages(&self, predecessor: &Job, version: u32) -> Result<(), StartError> {
        let expected = self.clone().with_stages_of(predecessor, version)?.stages;
        let mut pairs = self.stages.iter().zip(&expected);
        if self.stages.len() == expected.len() && pairs.all(|(stated, own)| stated.matches(own)) {
            return Ok(());
        }
        Err(StartError("the new job's manifest misstates its stages or their privacy cost".into()))
    }
}
