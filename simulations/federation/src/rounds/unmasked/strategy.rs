//! The parts of the server's work, and the final scores, that a strategy takes over.

use tributary_job::spec::StrategySpec;
use tributary_job::vectors::write_floats;
use tributary_job::{ModelState, Summands};
use tributary_training::local::Source;

use super::super::AgencyScores;
use super::{Federation, federation_error};
use crate::error::SimulationError;
use crate::tables::data::all_rows;

impl Federation<'_> {
    /// Whether the job has a strategy with the selected method.
    pub(super) fn has_method(&self, method: fn(&StrategySpec) -> bool) -> bool {
        self.setup.job.training.strategy.as_ref().is_some_and(method)
    }

    /// Returns the number of the next training round, counted from 1.
    pub(super) fn training_round(&self) -> u32 {
        self.job.job().plan().schedule.training_rounds_in(self.state.completed) + 1
    }

    /// Computes the state after a round. A step that a strategy takes is stored, because no replay can repeat it.
    pub(super) fn apply_sum(
        &mut self,
        sum: &[i64],
        summands: Summands,
    ) -> Result<ModelState, SimulationError> {
        let job = self.job.job();
        let apply = || job.apply(&self.state, sum, summands).map_err(|e| federation_error(&e));
        let needs_mean = self.has_method(|own| own.server_step || own.shared_values > 0);
        let Some(link) = self.link.as_ref().filter(|_| needs_mean) else { return apply() };
        let applied = job.apply_without_step(&self.state, sum, summands);
        let (mut next, gradient) = applied.map_err(|e| federation_error(&e))?;
        let Some(gradient) = gradient else { return Ok(next) };
        if !self.has_method(|own| own.server_step) {
            link.share(&gradient[next.parameters.len()..])?;
            return apply();
        }
        next.parameters =
            link.take_server_step(self.training_round(), &next.parameters, gradient)?;
        self.evidence.steps.insert(self.state.completed, write_floats(&next.parameters));
        Ok(next)
    }

    /// Lets the strategy score each agency's final model on that agency's test records. If no agency has any, all get the common ones.
    pub(super) fn evaluate_at_agencies(&self) -> Result<AgencyScores, SimulationError> {
        let mut scores = AgencyScores::new();
        let Some(link) = self.link.as_ref().filter(|_| self.has_method(|own| own.evaluate)) else {
            return Ok(scores);
        };
        let (job, data) = (self.setup.job, self.setup.data);
        let mut own_tests = data.load_own_tests(&job.agencies, &job.data)?;
        let is_common = own_tests.iter().all(Option::is_none);
        let mut common =
            is_common.then(|| data.load(&[], &job.data)).transpose()?.map(|all| all.test);
        for test in own_tests.iter_mut().flatten().chain(&mut common) {
            test.use_real_targets(&job.data, &job.model);
        }
        let (shared, round) = (self.state.released_parameters(), self.training_round() - 1);
        for (index, (agency, test)) in self.agencies.iter().zip(&own_tests).enumerate() {
            let Some(dataset) = test.as_ref().or(common.as_ref()) else { continue };
            let personal =
                self.job.job().plan().personal.as_ref().zip(agency.client_state.as_ref());
            let joined = personal.and_then(|(personal, own)| personal.join(shared, own));
            let model = (joined.as_deref().unwrap_or(shared), &self.state.normalisation);
            let records = Source { dataset, rows: &all_rows(dataset) };
            scores.insert(agency.name.clone(), link.evaluate((round, index), model, records)?);
        }
        Ok(scores)
    }
}
