//! Derives the job that does what a failed job has left undone, where no [continuation](Job::continuation) can.
//!
//! The remainder starts from the failed job's model, and has the rounds and the epsilon that its plan has left. The two
//! epsilons are added, as a model card adds those of its stages, so the model's total stays within the original plan.

use tributary_dp::GaussianLimit;

use super::Job;
use super::start::StartError;
use crate::plan::Plan;
use crate::spec::training::{centring_rounds, tail_rounds};
use crate::spec::{JobSpec, ModelSpec, PLACEHOLDER_RECORDS, SecureAggregationSpec};

/// A remainder needs at least this share of the planned epsilon. With less, its noise would only damage the model.
const MIN_EPSILON_SHARE: f64 = 0.02;

/// The remainder's epsilon is rounded down to a multiple of one over this number, so that it can be read and compared.
const EPSILON_STEPS: f64 = 1e4;

impl Job {
    /// Returns the job that continues this one after `completed` certified rounds, at the same agencies.
    ///
    /// # Errors
    /// If no training round or too little epsilon is left.
    pub fn remainder(&self, completed: u32) -> Result<JobSpec, StartError> {
        let (old, mut spec) = (self.spec(), self.spec().clone());
        let trained = self.plan().schedule.training_rounds_in(completed);
        if trained >= old.training.rounds {
            return Err(StartError("no training round is left".to_owned()));
        }
        let training = &mut spec.training;
        // An interrupted calibration starts again, and must follow a round that trains.
        training.rounds = (old.training.rounds - trained).max(training.calibration_rounds + 1);
        training.learning_rate = old.training.learning_rate_at(trained);
        training.pretrained_learning_rate = old.training.pretrained_rate_at(trained);
        if let Some(local) = &mut training.local {
            local.learning_rate = local.learning_rate_at(trained);
        }
        if let ModelSpec::Trees(model) = &mut spec.model {
            let added = spec.training.rounds.saturating_mul(model.trees_per_round);
            model.trees = model.trees.saturating_add(added);
        }
        fit_measuring_rounds(&mut spec);
        spec.from_job = old.from_job.as_ref().map(|_| self.hash().to_string());
        (spec.from_round, spec.continuation) = (None, None);
        // The remainder starts from a checkpoint, and a comparison with that says nothing about the training.
        spec.evaluation.iter_mut().for_each(|evaluation| evaluation.score_start = None);
        self.give_remaining_epsilon(completed, &mut spec)?;
        Ok(spec)
    }

    fn give_remaining_epsilon(&self, completed: u32, spec: &mut JobSpec) -> Result<(), StartError> {
        let cost = |rounds| self.epsilon_after(rounds).map_err(|e| StartError(e.to_string()));
        let (Some(planned), Some(spent)) = (cost(None)?, cost(Some(completed))?) else {
            return Ok(());
        };
        let epsilon = ((planned.epsilon - spent.epsilon) * EPSILON_STEPS).floor() / EPSILON_STEPS;
        let mu_squared =
            |epsilon| GaussianLimit::new(epsilon, spec.privacy.delta).map(|limit| limit.mu_squared);
        let is_enough = epsilon >= MIN_EPSILON_SHARE * planned.epsilon;
        let (true, Some(before), Some(after)) =
            (is_enough, mu_squared(planned.epsilon), mu_squared(epsilon))
        else {
            return Err(StartError(format!(
                "its model counts for epsilon {:.3} of the planned {:.3}, which leaves too little for further rounds",
                spent.epsilon, planned.epsilon
            )));
        };
        // Each measurement keeps its share of the smaller budget.
        let factor = (before / after).sqrt();
        let privacy = &mut spec.privacy;
        (privacy.epsilon, privacy.noise_multiplier) = (Some(epsilon), None);
        let count_noise = privacy.adaptive_clip.as_mut().and_then(|clip| clip.count_noise.as_mut());
        let noises = [
            Some(&mut privacy.statistics_noise_multiplier),
            count_noise,
            spec.evaluation.as_mut().map(|evaluation| &mut evaluation.noise_multiplier),
            spec.fairness.as_mut().map(|fairness| &mut fairness.noise_multiplier),
        ];
        noises.into_iter().flatten().for_each(|noise| *noise *= factor);
        Ok(())
    }
}

/// Removes agencies from a job that continues another job, and lowers the thresholds of secure aggregation only as far
/// as the remaining agencies require. Each agency's policy still decides whether those thresholds suffice.
///
/// # Errors
/// If the job cannot be planned for the remaining agencies.
pub fn continue_without(spec: &mut JobSpec, agencies: &[String]) -> Result<(), StartError> {
    let tolerated = tolerated_colluders(spec).unwrap_or(0);
    spec.agencies.retain(|agency| !agencies.contains(agency));
    let (count, mut section) = (spec.agencies.len(), spec.secure_aggregation.clone());
    section.min_survivors = section.min_survivors.min(count.try_into().unwrap_or(u16::MAX));
    let usual = SecureAggregationSpec::for_agencies(count).dropout_fraction;
    let mut problem = String::new();
    // Tolerating as many colluders as before takes precedence over tolerating dropouts.
    for colluders in [tolerated, 0] {
        for dropout_fraction in [section.dropout_fraction, usual, 0.0] {
            spec.secure_aggregation = SecureAggregationSpec { dropout_fraction, ..section.clone() };
            spec.secure_aggregation.tolerate(colluders, count);
            match tolerated_colluders(spec) {
                Ok(found) if found >= colluders => return Ok(()),
                Ok(_) => {}
                Err(error) => problem = error,
            }
        }
    }
    Err(StartError(format!("the rest cannot run at {count} agencies: {problem}")))
}

/// Returns the number of colluding agencies that a continuing job tolerates, or why the job cannot be planned.
fn tolerated_colluders(spec: &JobSpec) -> Result<u16, String> {
    spec.validate().map_err(|error| error.to_string())?;
    let plan = Plan::expected(spec, &vec![PLACEHOLDER_RECORDS; spec.agencies.len()], true);
    plan.map(|plan| plan.thresholds.corrupt).map_err(|error| error.to_string())
}

/// Shortens the measurements among the training rounds to what the job's length allows.
fn fit_measuring_rounds(spec: &mut JobSpec) {
    spec.training.tail_rounds =
        spec.training.tail_rounds.map(|rounds| rounds.min(tail_rounds::max_rounds(spec)));
    spec.training.centring_rounds =
        spec.training.centring_rounds.map(|rounds| rounds.min(centring_rounds::max_rounds(spec)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WrittenJob;
    use crate::check_continuation;
    use crate::manifest::Manifest;
    use crate::plan::tests::{JOB, manifest};

    /// Returns a job of this file with its defaults resolved.
    fn job(text: &str) -> Job {
        let manifest = manifest(text);
        let declared: Vec<u64> =
            manifest.roster.iter().map(|entry| entry.declared_records).collect();
        Job::new(Manifest {
            spec: WrittenJob::from_toml(text).unwrap().resolve(&declared),
            ..manifest
        })
        .unwrap()
    }

    #[test]
    fn remainder_of_any_model_fits_its_predecessor_and_the_planned_epsilon() {
        let network = JOB.replace("rounds = 10", "rounds = 40") + "\n[evaluation]\n";
        let number = network.replace("positive = \"1\", negative = \"0\"", "min = 0.0, max = 9.0");
        let trees = network.replace("family = \"mlp\"\nhidden = [4]", "family = \"trees\"");
        let fixed_noise = network.replace("epsilon = 2.0", "noise_multiplier = 3.0");
        for text in [&network, &number.replace("clip_norm = 1.0\n", ""), &trees, &fixed_noise] {
            let old = job(text);
            for completed in [1, 12, 30] {
                let mut spec = old.remainder(completed).unwrap();
                continue_without(&mut spec, &["e".to_owned()]).unwrap();
                assert_eq!((spec.training.rounds, spec.agencies.len()), (41 - completed, 4));
                check_continuation(old.manifest(), &spec).unwrap();
                let cost =
                    Plan::expected(&spec, &[1000; 4], true).unwrap().epsilon().unwrap().unwrap();
                let spent = old.epsilon_after(Some(completed)).unwrap().unwrap();
                let (total, planned) =
                    (spent.epsilon + cost.epsilon, old.plan().epsilon().unwrap().unwrap());
                assert!(
                    (0.98 * planned.epsilon..=planned.epsilon).contains(&total),
                    "{total}: {text}"
                );
            }
        }
    }

    #[test]
    fn learning_rate_continues_its_schedule() {
        let old =
            job(&JOB
                .replace("learning_rate = 0.5", "learning_rate = 0.5\nfinal_learning_rate = 0.05"));
        let rest = old.remainder(5).unwrap().training;
        for round in 0..rest.rounds {
            let planned = old.spec().training.learning_rate_at(4 + round);
            assert!((rest.learning_rate_at(round) - planned).abs() < 1e-6, "{round}");
        }
    }

    #[test]
    fn fewer_agencies_tolerate_as_many_colluders() {
        let mut spec = job(&JOB.replace("\"e\"]", "\"e\", \"f\"]")).remainder(3).unwrap();
        assert_eq!(tolerated_colluders(&spec), Ok(2));
        continue_without(&mut spec, &["f".to_owned()]).unwrap();
        assert_eq!((spec.agencies.len(), tolerated_colluders(&spec)), (5, Ok(2)));
    }

    #[test]
    fn errors_say_what_is_lacking() {
        let old = job(JOB);
        assert!(old.remainder(11).unwrap_err().0.contains("no training round"));
        assert!(old.remainder(10).unwrap_err().0.contains("leaves too little"));
        let lost = ["c", "d", "e"].map(str::to_owned);
        assert!(
            continue_without(&mut old.remainder(3).unwrap(), &lost)
                .unwrap_err()
                .0
                .contains("at 2 agencies")
        );
    }
}
