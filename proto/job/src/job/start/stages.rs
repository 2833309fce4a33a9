//! Derives the list of earlier stages in a manifest from the job that it continues.
//!
//! Each party derives the list again from the predecessor's manifest, whose own list that job's parties have checked. So
//! a manifest's list covers the whole chain, although an offer carries only one earlier manifest. Nodes do not know
//! the predecessor's keys, so only that job's evidence and roster prove that the aggregator has not invented it.

use tributary_dp::{Epsilon, Unit};

use super::StartError;
use crate::job::Job;
use crate::manifest::{Manifest, Start};
use crate::plan::PlanError;
use crate::spec::stage::{Composed, Content, Guarantee, Holdout, Stage, compose_all};
use crate::version::Version;

impl Job {
    /// Returns the stages of this job's model, oldest first: those that its manifest lists, and then the job itself.
    ///
    /// # Errors
    /// If the privacy accountant fails.
    pub fn stages(&self) -> Result<Vec<Stage>, PlanError> {
        self.stages_after(None)
    }

    /// Returns the guarantee of all stages together, or `None` if this job is the model's only stage. Everything that
    /// shows the privacy of a model with several stages shows this.
    ///
    /// # Errors
    /// If the privacy accountant fails.
    pub fn model_total(&self) -> Result<Option<Composed>, PlanError> {
        if self.earlier_stages().is_empty() && self.manifest().start.is_none() {
            return Ok(None);
        }
        Ok(Some(compose_all(&self.stages()?)))
    }

    /// Returns the stages before this job: those of its base's weights, and those of the model that it continues.
    #[must_use]
    pub fn earlier_stages(&self) -> Vec<Stage> {
        let continued = self.manifest().start.as_ref().map_or(&[][..], |start| &start.stages);
        // A list that lacks earlier jobs must keep saying so in its first stage.
        if continued.first().is_some_and(|stage| stage.continues) {
            return continued.to_vec();
        }
        let is_new =
            |stage: &&Stage| continued.iter().all(|other| other.job_hash != stage.job_hash);
        self.spec().base_stages.iter().filter(is_new).chain(continued).cloned().collect()
    }

    /// Returns the cost of a job that ended after `completed` certified rounds. It includes the next round, which may have
    /// been charged, and all spare attempts of each kind of round that had begun.
    pub(in crate::job) fn epsilon_after(
        &self,
        completed: Option<u32>,
    ) -> Result<Option<Epsilon>, PlanError> {
        let plan = self.plan();
        // Early stopping depends on the records, so it cannot lower the bound.
        let may_stop =
            self.spec().evaluation.is_some_and(|evaluation| evaluation.stopping.is_some());
        let (Some(mut privacy), Some(completed), false) =
            (plan.privacy.clone(), completed, may_stop)
        else {
            return plan.epsilon();
        };
        let begun = completed.saturating_add(1).min(plan.rounds);
        for series in privacy.others.iter_mut().chain([&mut privacy.main]) {
            let count_in = |rounds| plan.schedule.count_in(&series.kind, rounds);
            let used = series.count.saturating_sub(count_in(begun..plan.rounds));
            series.count = if count_in(0..begun) > 0 { used } else { 0 };
        }
        privacy.others.retain(|series| series.count > 0);
        Ok(Some(privacy.epsilon()?))
    }

    /// Returns the stages of the model after `completed` certified rounds, or after all rounds.
    fn stages_after(&self, completed: Option<u32>) -> Result<Vec<Stage>, PlanError> {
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
        let guarantee = self.epsilon_after(completed)?.map(|cost| Guarantee {
            epsilon: cost.epsilon,
            delta: cost.delta,
            unit: unit.to_owned(),
            person_column: spec.data.person_column.clone().filter(|_| spec.unit() == Unit::Person),
        });
        let own = Stage {
            job: spec.name.clone(),
            job_hash: self.hash().to_string(),
            continues: start.is_some(),
            plan_epsilon: None,
            dataset: spec.dataset.clone(),
            periods: spec.periods.clone(),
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
        Ok(self.earlier_stages().into_iter().chain([own]).collect())
    }
}

/// Lists the stages of the predecessor's model, if the version of the manifest `new` has such a list.
pub(super) fn with_stages_of(
    start: Start,
    predecessor: &Job,
    new: &Manifest,
) -> Result<Start, StartError> {
    let version = new.version().map_err(PlanError::from)?;
    if !version.lists_stages() {
        return Ok(start.with_stages(Vec::new()));
    }
    let mut stages = predecessor.stages_after(new.spec.from_round)?;
    if let Some(last) = stages.last_mut() {
        last.plan_epsilon = predecessor.epsilon_shared_with(new)?;
    }
    if !version.lists_periods_of_stages() {
        for stage in &mut stages {
            (stage.plan_epsilon, stage.periods) = (None, Vec::new());
        }
    }
    let statistics = new.spec.continuation.and(predecessor.statistics_version_for(version));
    Ok(Start { statistics_version: statistics.map(Version::number), ..start }.with_stages(stages))
}

/// Checks that the listed stages are those of the predecessor's model.
pub(super) fn check_stages(
    start: &Start,
    predecessor: &Job,
    new: &Manifest,
) -> Result<(), StartError> {
    let expected = with_stages_of(start.clone(), predecessor, new)?;
    if start.statistics_version != expected.statistics_version {
        return Err(StartError("the new job's manifest misstates its version".into()));
    }
    let mut pairs = start.stages.iter().zip(&expected.stages);
    if start.stages.len() == expected.stages.len() && pairs.all(|(stated, own)| stated.matches(own))
    {
        return Ok(());
    }
    Err(StartError("the new job's manifest misstates its stages or their privacy cost".into()))
}
