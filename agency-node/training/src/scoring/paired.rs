//! An agency's sum of the differences between two models' losses on the same records.
//!
//! The result is sensitive and leaves an agency only through the privacy mechanism. The caller adds the noise.

use tributary_data::Dataset;
use tributary_job::evaluation::{DIFFERENCE_LEN, LOSS_CAP, NetworkScoring, difference_vector};
use tributary_job::sum::{Accumulator, Bound, BoundedSum};

use super::model_pair::ModelPair;
use super::units::sum_scored_units;
use crate::trainer::TrainerError;

impl ModelPair<'_> {
    /// Sums the [`difference_vector`]s of the privacy units, whose rows `units` lists. A unit's difference is the mean over
    /// its rows of the first model's loss minus the second's. Each vector is also clipped to a norm of 1, so the sensitivity does
    /// not depend on its formula. `scoring` is that of a custom network without a label.
    ///
    /// # Errors
    /// As [`Trainer::predict`](crate::Trainer::predict).
    pub fn contribution(
        &mut self,
        data: &Dataset,
        units: &[&[u32]],
        scoring: Option<&NetworkScoring<'_>>,
    ) -> Result<BoundedSum, TrainerError> {
        let score = |rows: &[u32]| self.differences(data, rows, scoring);
        let sum = Accumulator::new(DIFFERENCE_LEN, Bound::new(1.0));
        sum_scored_units(sum, units, 1, score, |rows: &[Option<f64>], out| {
            let (count, total) =
                (rows.iter().flatten().count(), rows.iter().flatten().sum::<f64>());
            if count > 0 {
                out.add_all(&difference_vector(LOSS_CAP * total / count as f64));
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::Normalisation;
    use tributary_job::evaluation::mean_difference;
    use tributary_job::family::Mlp;
    use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, Transform};

    use super::*;
    use crate::built_in::BuiltInTrainer;

    /// Returns the mean difference between logistic models that ignore their input and have these logits.
    fn difference(logits: [f32; 2], units: &[&[u32]]) -> f64 {
        let feature = FeatureSpec::numeric("a", -1.0, 1.0, Transform::Identity);
        let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![feature]);
        let data = Dataset::read_csv("a,y\n0,1\n0,1\n0,1\n0,0\n".as_bytes(), &spec).unwrap();
        let mut trainer = BuiltInTrainer::new(&ModelSpec::Mlp(Mlp { hidden: vec![] }), 1, 1);
        let ([own, other], identity) =
            (logits.map(|logit| [0.0, logit]), Normalisation::identity(1));
        let mut pair = ModelPair {
            trainer: &mut trainer,
            model: (&own, &identity),
            other_trainer: None,
            other: (&other, &identity),
        };
        let sum = pair.contribution(&data, units, None).unwrap();
        mean_difference(sum.values(), 0.0, 1.0, 1.96).unwrap().value
    }

    #[test]
    fn each_unit_counts_once_and_large_differences_are_not_clipped() {
        let loss = |logit: f64| (-logit).exp().ln_1p();
        let (positive, negative) = (loss(6.0) - loss(0.0), loss(-6.0) - loss(0.0));
        let by_row = difference([6.0, 0.0], &[&[0], &[1], &[2], &[3]]);
        assert!((by_row - (3.0 * positive + negative) / 4.0).abs() < 1e-4, "{by_row}");
        let by_person = difference([6.0, 0.0], &[&[0, 1, 2], &[3]]);
        assert!((by_person - (positive + negative) / 2.0).abs() < 1e-4, "{by_person}");
    }

    #[test]
    fn a_model_that_fails_gets_the_largest_loss() {
        let found = difference([f32::NAN, 0.0], &[&[0], &[3]]);
        assert!((found - (LOSS_CAP - std::f64::consts::LN_2)).abs() < 1e-6, "{found}");
    }
}
