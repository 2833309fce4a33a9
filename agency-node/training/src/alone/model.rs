//! A model that was trained alone, and its scores on test records.

use std::sync::Arc;

use tributary_job::Normalisation;
use tributary_job::spec::DataSpec;

use super::linear::Linear;
use super::own::OwnModel;
use crate::boosting::BoostedTrees;
use crate::local::Source;
use crate::scoring::evaluation::predict;
use crate::scoring::parts::Scores;
use crate::trainer::{Trainer, TrainerError};

/// A model that can be scored.
#[derive(Debug)]
pub struct Model {
    /// The model of the job's own outputs.
    pub(super) predictor: Predictor,
    /// The regression that predicts the labels that the job does not list, if the records have any.
    pub(super) own_codes: Option<Arc<Linear>>,
}

/// A model with the job's outputs.
#[derive(Debug)]
pub(super) enum Predictor {
    /// The parameters for a trainer, and the standardisation of its features.
    Parameters(Vec<f32>, Normalisation),
    /// Boosted trees.
    Trees(Box<BoostedTrees>),
    /// A regression.
    Linear(Arc<Linear>),
    /// A regression for each task.
    Own(Box<OwnModel>),
}

impl Model {
    /// Whether it has learned the labels in its records that the job does not list.
    pub fn has_own_codes(&self) -> bool {
        self.own_codes.is_some() || matches!(self.predictor, Predictor::Own(_))
    }

    /// Scores the model. Like the shared model's, a classifier's loss and AUC cover only the job's classes.
    ///
    /// # Errors
    /// If the trainer fails.
    pub fn score(
        &self,
        trainer: &mut dyn Trainer,
        data: &DataSpec,
        test: Source<'_>,
    ) -> Result<Scores, TrainerError> {
        let Source { dataset, rows } = test;
        if data.class_count().is_none() {
            return match &self.predictor {
                Predictor::Parameters(values, norm) => {
                    Scores::measure(trainer, (values, norm), data, test)
                }
                Predictor::Trees(trees) => {
                    Ok(Scores::from_rows(data, test, |rows| trees.evaluate(dataset, rows)))
                }
                Predictor::Linear(linear) => linear.score_numbers(trainer, data, test),
                Predictor::Own(own) => own.score_alone(trainer, data, test),
            };
        }
        let listed = match &self.predictor {
            Predictor::Parameters(values, norm) => predict(trainer, values, dataset, rows, norm)?,
            Predictor::Trees(trees) => trees.predict(dataset, rows),
            Predictor::Linear(linear) => linear.predict_listed(trainer, data, test)?,
            Predictor::Own(own) => return own.score_alone(trainer, data, test),
        };
        let scores = Scores::from_probabilities(&listed, data, test);
        let Some(own_codes) = &self.own_codes else { return Ok(scores) };
        Ok(scores.with_decisions(own_codes.decide_with(trainer, &listed, data, test)?, data, test))
    }
}

impl From<Predictor> for Model {
    fn from(predictor: Predictor) -> Self {
        Self { predictor, own_codes: None }
    }
}
