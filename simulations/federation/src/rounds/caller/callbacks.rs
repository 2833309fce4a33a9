//! Tests the model after each training round, and passes the metrics to the caller's callbacks.

use std::ops::ControlFlow;

use tributary_coordinator::RoundEntry;
use tributary_data::Dataset;
use tributary_evidence::charges::planned_epsilon_by_round;
use tributary_job::{Job, ModelState, Plan};
use tributary_training::{Trainer, evaluate};

use crate::error::SimulationError;
use crate::python::link::{Call, Link};
use crate::rounds::Setup;
use crate::tables::data::all_rows;
use crate::trainers;

/// What a run needs to report its rounds.
pub struct Callbacks {
    trainer: Box<dyn Trainer>,
    test: Dataset,
    /// Empty without differential privacy.
    epsilon_by_round: Vec<f64>,
}

impl Callbacks {
    pub fn new(setup: &Setup<'_>, plan: &Plan) -> Result<Self, SimulationError> {
        let job = setup.job;
        let mut tables = setup.data.load(&[], &job.data)?;
        tables.test.use_real_targets(&job.data, &job.model);
        let model = (&job.model, &job.data);
        Ok(Self {
            trainer: trainers::make_multithreaded(setup.trainer, model, &tables.assets)?,
            test: tables.test,
            epsilon_by_round: planned_epsilon_by_round(plan)
                .map_err(SimulationError::federation)?,
        })
    }

    /// Reports the round of `entry`, which has led to `state`, if it was a training round. Returns whether to go on.
    pub fn report(
        &mut self,
        link: &Link,
        job: &Job,
        (entry, state): (&RoundEntry, &ModelState),
    ) -> Result<ControlFlow<()>, SimulationError> {
        let plan = job.plan();
        if !plan.operation(entry.round).is_some_and(|planned| planned.operation.is_training()) {
            return Ok(ControlFlow::Continue(()));
        }
        let (trainer, test) = (self.trainer.as_mut(), &self.test);
        let evaluation = trainers::with_all_cores(|| {
            evaluate(trainer, &state.parameters, test, &all_rows(test), &state.normalisation)
        })?;
        let call = Call::Round {
            round: plan.schedule.training_rounds_in(state.completed),
            agencies: entry.survivors.len(),
            epsilon: self.epsilon_by_round.get(entry.round as usize).copied(),
            metrics: evaluation.by_name(job.spec()),
        };
        let (answer, _) = link.call(&call, &[], 0)?;
        Ok(if answer.stop { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }
}
