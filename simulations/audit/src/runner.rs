//! The checks that invoke the mechanism repeatedly: noise, sensitivity, rounding and black-box lower bounds on epsilon.
//!
//! A *release* is one noisy sum. The *canary* is a planted record, and the two *worlds* are the neighbouring datasets
//! with and without it.

use tributary_data::Dataset;
use tributary_dp::Rounding;
use tributary_federation::error::SimulationError;

use super::black_box::{NeighbourProjections, epsilon_lower_bound};
use super::mechanism::{Mechanism, Seed};
use super::moments::Moments;
use super::records::{Record, norm};
use super::report::Check;
use super::setting::{Setting, Subject, audit_rng};
use super::statistics::{chi_square_p, gaussian_epsilon, normal_critical_value};
use super::{AUDIT_DELTA, CONFIDENCE, Effort, SIGNIFICANCE_PER_CHECK};

/// A noise multiplier small enough that the noisy sum is close to the true sum.
pub(super) const FAINT_NOISE_MULTIPLIER: f64 = 0.02;

/// Number of background records, which are the records other than the canary.
pub(super) const BACKGROUND_RECORDS: usize = 8;

/// The context shared by all checks.
pub(super) struct Runner<'a> {
    pub subject: &'a Subject,
    pub mechanism: &'a mut dyn Mechanism,
    pub seed: u64,
    /// The number of repetitions for each kind of check.
    pub effort: Effort,
    /// Receives the name of the current stage of the audit, its completed repetitions and its total repetitions.
    pub progress: &'a mut dyn FnMut(&str, u64, u64),
}

/// Identifies the random stream of each check.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stream {
    Sampler = 1,
    Canary,
    Full,
    Sampled,
    Sensitivity,
    Rounding,
    Sampling,
    OneRun,
}

/// Two neighbouring tables of the first node, and the unit vector along the canary's gradient.
struct Neighbours {
    without_canary: Vec<Dataset>,
    with_canary: Vec<Dataset>,
    direction: Vec<f64>,
}

impl Runner<'_> {
    pub(super) fn seed(&self, stream: Stream, world: u32, round: u64) -> Seed {
        Seed { audit: self.seed, stream: stream as u32, neighbour: world, round, node: 0 }
    }

    /// Checks noise and epsilon at sampling rate 1, where only noise hides the canary. Returns the lower bound on
    /// epsilon at the job's delta.
    pub(super) fn check_full_batch(
        &mut self,
        checks: &mut Vec<Check>,
    ) -> Result<f64, SimulationError> {
        let noise_multiplier = self.subject.release().parameters.noise_multiplier;
        let mut setting = self.subject.setting(1.0, noise_multiplier)?;
        let (canary, gradient) =
            setting.canary(&mut audit_rng(self.seed, Stream::Canary as u32))?;
        // The background records' gradients point in the opposite direction to the canary's gradient. If a faulty
        // mechanism divides by the record count, adding the canary then moves the mechanism's output twice as far as it
        // would with background gradients of zero.
        let background = vec![canary.opposite(); BACKGROUND_RECORDS];
        let pair = neighbours(&setting, &canary, &background, &gradient)?;
        let mut moments = Moments::default();
        let worlds =
            self.project_releases(&mut setting, &pair, Stream::Full, "noise", &mut moments)?;
        checks.extend(noise_checks(&setting, &moments));
        let canary_norm_ratio = norm(&gradient) / setting.operation.clip_norm();
        self.check_epsilon(checks, "all-records", &setting, &worlds, canary_norm_ratio)
    }

    /// Checks epsilon at the job's own sampling rate. Returns the lower bound on epsilon at the job's delta.
    pub(super) fn check_subsampled(
        &mut self,
        checks: &mut Vec<Check>,
    ) -> Result<f64, SimulationError> {
        let parameters = &self.subject.release().parameters;
        let mut setting =
            self.subject.setting(parameters.sampling_rate, parameters.noise_multiplier)?;
        let (canary, gradient) =
            setting.canary(&mut audit_rng(self.seed, Stream::Canary as u32))?;
        // Use no background records: their random inclusion would only add variance that hides the canary.
        let pair = neighbours(&setting, &canary, &[], &gradient)?;
        let mut unused = Moments::default();
        let worlds =
            self.project_releases(&mut setting, &pair, Stream::Sampled, "sampled", &mut unused)?;
        let canary_norm_ratio = norm(&gradient) / setting.operation.clip_norm();
        self.check_epsilon(checks, "sampled", &setting, &worlds, canary_norm_ratio)
    }

    /// Checks how far one record moves the sum, with several sets of background records.
    pub(super) fn check_sensitivity(
        &mut self,
        checks: &mut Vec<Check>,
    ) -> Result<(), SimulationError> {
        (self.progress)("sensitivity", 0, 1);
        let mut setting = self.subject.setting(1.0, FAINT_NOISE_MULTIPLIER)?;
        if self.subject.is_compact() {
            // Disable noise, and with it the rounding to steps, so that two sums can be compared value by value.
            setting = setting.without_noise();
        }
        let mut rng = audit_rng(self.seed, Stream::Canary as u32);
        let (canary, gradient) = setting.canary(&mut rng)?;
        let random_records =
            (0..BACKGROUND_RECORDS).map(|_| setting.extreme_record(&mut rng)).collect();
        // The other records are absent, oppose the canary's gradient, equal the canary, or are random.
        let backgrounds = [
            ("alone", Vec::new()),
            ("against", vec![canary.opposite(); BACKGROUND_RECORDS]),
            ("alike", vec![canary.clone(); BACKGROUND_RECORDS]),
            ("strangers", random_records),
        ];
        for (world, (name, background)) in backgrounds.into_iter().enumerate() {
            let pair = neighbours(&setting, &canary, &background, &gradient)?;
            // Each set of background records uses two values of `world`, and so two random streams: one without the
            // canary and one with it.
            let world = 2 * world as u32;
            checks.push(self.check_mean_shift(&mut setting, &pair, world, name)?);
            if self.subject.is_compact() && name == "against" {
                checks.push(self.check_rounded_shift(&mut setting, &pair)?);
            }
        }
        Ok(())
    }

    /// Checks that rounding is unbiased and never moves a coordinate by more than one integer unit.
    pub(super) fn check_rounding(
        &mut self,
        checks: &mut Vec<Check>,
    ) -> Result<(), SimulationError> {
        (self.progress)("rounding", 0, 1);
        let noise_multiplier = self.subject.release().parameters.noise_multiplier;
        let mut setting = self.subject.setting(1.0, noise_multiplier)?.without_noise();
        let mut rng = audit_rng(self.seed, Stream::Rounding as u32);
        let records: Vec<_> =
            (0..BACKGROUND_RECORDS).map(|_| setting.extreme_record(&mut rng)).collect();
        let data = setting.dataset(&records)?;
        let scale = setting.operation.scale();
        let exact = setting.clipped_sum(&data)?;
        let exact: Vec<f64> = setting.rotate(&exact).iter().map(|s| s * scale).collect();
        // The statistical tests skip coordinates that are close to an integer, whose rounding error has almost no
        // variance.
        let is_fractional = |exact: f64| (0.05..0.95).contains(&(exact - exact.floor()));
        let nodes = [data];
        let rounds = self.effort.rounding;
        let mut error_sums = vec![0.0; exact.len()];
        let mut largest_error = 0.0_f64;
        for round in 0..rounds {
            let seed = self.seed(Stream::Rounding, 0, round);
            let release = setting.release_sum(self.mechanism, &nodes, seed)?;
            for ((sum, exact), value) in error_sums.iter_mut().zip(&exact).zip(&release) {
                let error = *value as f64 - exact;
                *sum += error;
                largest_error = largest_error.max(error.abs());
            }
        }
        checks.push(Check::within(
            "rounding.largest",
            largest_error,
            None,
            Some(1.0),
            "largest rounding error of a coordinate, in integer units",
        ));
        let (mut statistic, mut degrees_of_freedom) = (0.0, 0.0);
        for (sum, exact) in error_sums.iter().zip(&exact) {
            if is_fractional(*exact) {
                let fraction = exact - exact.floor();
                statistic += sum * sum / (rounds as f64 * fraction * (1.0 - fraction));
                degrees_of_freedom += 1.0;
            }
        }
        if degrees_of_freedom > 0.0 {
            let p = chi_square_p(statistic, degrees_of_freedom);
            checks.push(Check::p_value(
                "rounding.unbiased",
                p,
                "p-value: rounding errors have mean zero",
            ));
        }
        Ok(())
    }

    /// Checks that compact encoding rounds only after the noise, which makes the rounding unbiased. A sum that was rounded
    /// before would have its own error in the mean of all releases, and that error depends on each node's records.
    pub(super) fn check_steps(&mut self, checks: &mut Vec<Check>) -> Result<(), SimulationError> {
        let noise_multiplier = self.subject.release().parameters.noise_multiplier;
        let mut setting = self.subject.setting(1.0, noise_multiplier)?;
        let Some(step) = setting.operation.step() else { return Ok(()) };
        checks.push(Check::within(
            "rounding.step",
            step as f64 / setting.release().sigma_local,
            None,
            Some(1.0 / Rounding::MIN_RESOLUTION),
            "the rounding step, divided by the standard deviation of a node's noise",
        ));
        let mut rng = audit_rng(self.seed, Stream::Rounding as u32);
        let records: Vec<_> =
            (0..BACKGROUND_RECORDS).map(|_| setting.extreme_record(&mut rng)).collect();
        // All nodes have the same records, so that their errors would add up.
        let nodes = (0..setting.honest_nodes).map(|_| setting.dataset(&records));
        let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
        let exact = setting.clipped_sum(&setting.dataset(&records)?)?;
        let scale = setting.operation.scale() * nodes.len() as f64;
        let mut errors: Vec<f64> = setting.rotate(&exact).iter().map(|sum| -sum * scale).collect();
        let rounds = self.effort.repetitions;
        for round in 0..rounds {
            let seed = self.seed(Stream::Rounding, 2, round);
            let release = setting.release_sum(self.mechanism, &nodes, seed)?;
            for (error, value) in errors.iter_mut().zip(release) {
                *error += value as f64 / rounds as f64;
            }
        }
        // The stochastic rounding to integers adds a variance of at most 1/4 for each node.
        let variance = setting.noise_sd().powi(2) + nodes.len() as f64 / 4.0;
        let statistic = norm(&errors).powi(2) * rounds as f64 / variance;
        checks.push(Check::p_value(
            "rounding.after-noise",
            chi_square_p(statistic, errors.len() as f64),
            "p-value: the mean of the rounded sums is the exact sum",
        ));
        Ok(())
    }

    /// Measures the largest change that one record causes when the sums with and without it are rounded with the same
    /// randomness.
    fn check_rounded_shift(
        &mut self,
        setting: &mut Setting,
        pair: &Neighbours,
    ) -> Result<Check, SimulationError> {
        let mut largest = 0.0_f64;
        for round in 0..self.effort.sensitivity {
            let seed = self.seed(Stream::Rounding, 1, round);
            let without_canary = setting.release_sum(self.mechanism, &pair.without_canary, seed)?;
            let with_canary = setting.release_sum(self.mechanism, &pair.with_canary, seed)?;
            let shift: Vec<f64> =
                with_canary.iter().zip(&without_canary).map(|(a, b)| (a - b) as f64).collect();
            largest = largest.max(norm(&shift));
        }
        let measured = largest / setting.release().sensitivity;
        let description = "largest L2 distance between roundings with the same randomness, divided by the sensitivity";
        Ok(Check::within("sensitivity.rounded", measured, None, Some(1.0), description))
    }

    /// Checks that the canary moves the mean of many releases by no more than the planned bound. `world` selects the
    /// random stream for the dataset without the canary (`world + 1` selects it for the other dataset), and
    /// `background` is the name of the set of background records.
    fn check_mean_shift(
        &mut self,
        setting: &mut Setting,
        pair: &Neighbours,
        world: u32,
        background: &str,
    ) -> Result<Check, SimulationError> {
        let rounds = self.effort.sensitivity;
        let mut means = Vec::new();
        for (world_offset, nodes) in
            [&pair.without_canary, &pair.with_canary].into_iter().enumerate()
        {
            let mut mean = vec![0.0; setting.operation.vector_len as usize];
            for round in 0..rounds {
                let seed = self.seed(Stream::Sensitivity, world + world_offset as u32, round);
                let release = setting.release_sum(self.mechanism, nodes, seed)?;
                mean.iter_mut().zip(&release).for_each(|(m, v)| *m += *v as f64 / rounds as f64);
            }
            means.push(mean);
        }
        let difference: Vec<f64> = match means.as_slice() {
            [without_canary, with_canary] => {
                with_canary.iter().zip(without_canary).map(|(a, b)| a - b).collect()
            }
            _ => Vec::new(),
        };
        // From the squared distance between the two means, subtract the noise variance that remains after averaging.
        // Without noise, the only variance is the rounding variance of the one node with records, which is at most 1/4.
        let (dimension, bound) = (difference.len() as f64, setting.release().sensitivity);
        let variance = setting.noise_sd().powi(2);
        let variance = if variance > 0.0 { variance } else { 0.25 };
        let residual_variance = 2.0 * variance / rounds as f64;
        let squared = norm(&difference).powi(2) - dimension * residual_variance;
        let standard_error = (2.0 * dimension * residual_variance * residual_variance
            + 4.0 * bound * bound * residual_variance)
            .sqrt();
        // The allowance for sampling error in the squared distance, relative to the squared bound.
        let slack =
            normal_critical_value(SIGNIFICANCE_PER_CHECK) * standard_error / (bound * bound);
        let measured = squared.max(0.0).sqrt() / bound;
        let description = "L2 shift caused by the canary, divided by the sensitivity";
        let at_most = Some((1.0 + slack).sqrt());
        Ok(Check::within(format!("sensitivity.{background}"), measured, None, at_most, description))
    }

    /// Runs the mechanism repeatedly in both worlds, and projects each noisy sum onto the direction of the canary's
    /// gradient.
    fn project_releases(
        &mut self,
        setting: &mut Setting,
        pair: &Neighbours,
        stream: Stream,
        step: &str,
        moments: &mut Moments,
    ) -> Result<NeighbourProjections, SimulationError> {
        let rounds = self.effort.repetitions;
        let mut worlds = NeighbourProjections::default();
        for round in 0..rounds {
            if round.is_multiple_of(256) {
                (self.progress)(step, round, rounds);
            }
            let seed = |world| self.seed(stream, world, round);
            let (seed_without_canary, seed_with_canary) = (seed(0), seed(1));
            let release =
                setting.release_sum(self.mechanism, &pair.without_canary, seed_without_canary)?;
            moments.add(&release);
            worlds.without_canary.push(project(&release, &pair.direction));
            let release =
                setting.release_sum(self.mechanism, &pair.with_canary, seed_with_canary)?;
            worlds.with_canary.push(project(&release, &pair.direction));
        }
        Ok(worlds)
    }

    /// Compares empirical lower bounds with the accountant's epsilon. Returns the empirical lower bound at the job's
    /// delta.
    fn check_epsilon(
        &self,
        checks: &mut Vec<Check>,
        name: &str,
        setting: &Setting,
        worlds: &NeighbourProjections,
        canary_norm_ratio: f64,
    ) -> Result<f64, SimulationError> {
        let delta = self.subject.job().privacy.delta;
        let mut bound_at_job_delta = 0.0;
        for (delta_label, delta) in [("at-0.01", AUDIT_DELTA), ("at-delta", delta)] {
            let bound = epsilon_lower_bound(worlds, delta, CONFIDENCE);
            let accounted_epsilon = setting.accounted_epsilon(delta)?;
            checks.push(Check::within(
                format!("black-box.{name}.{delta_label}"),
                bound,
                None,
                Some(accounted_epsilon),
                format!(
                    "lower bound on epsilon of one release at delta {delta:e}; canary {canary_norm_ratio:.1} \
                     times the clip norm"
                ),
            ));
            bound_at_job_delta = bound;
        }
        let q = setting.operation.sampling_rate();
        // The canary is sampled with probability `q`, so dividing by `q` gives the shift when it is in the sample.
        let mu = fitted_shift(worlds) / q;
        checks.push(Check::estimate(
            format!("black-box.{name}.fit"),
            gaussian_epsilon(mu, q, AUDIT_DELTA),
            setting.accounted_epsilon(AUDIT_DELTA)?,
            format!("epsilon at delta {AUDIT_DELTA} of Gaussians fitted to the same releases"),
        ));
        Ok(bound_at_job_delta)
    }
}

/// Returns the distance between the mean projected releases with and without the canary, divided by the standard
/// deviation without the canary.
fn fitted_shift(worlds: &NeighbourProjections) -> f64 {
    let mean = |values: &[f64]| values.iter().sum::<f64>() / values.len().max(1) as f64;
    let without_canary = mean(&worlds.without_canary);
    let squares: f64 = worlds.without_canary.iter().map(|v| (v - without_canary).powi(2)).sum();
    let deviation = (squares / (worlds.without_canary.len().max(2) - 1) as f64).sqrt();
    (mean(&worlds.with_canary) - without_canary).abs() / deviation
}

fn noise_checks(setting: &Setting, moments: &Moments) -> [Check; 3] {
    let (variance, degrees_of_freedom) = moments.variance();
    let planned = setting.noise_sd().powi(2);
    let tolerance =
        normal_critical_value(SIGNIFICANCE_PER_CHECK) * (2.0 / degrees_of_freedom).sqrt();
    // Rounding adds a variance of at most 1/4 per node.
    let rounding = setting.honest_nodes as f64 * 0.25 / planned;
    [
        Check::within(
            "noise.deviation",
            (variance / planned).sqrt(),
            Some((1.0 - tolerance).max(0.0).sqrt()),
            Some((1.0 + tolerance + rounding).sqrt()),
            "ratio of measured to planned standard deviation of the sum's noise",
        ),
        Check::p_value(
            "noise.rounds",
            moments.rounds().p_value(),
            "p-value: noise of successive rounds is uncorrelated",
        ),
        Check::p_value(
            "noise.coordinates",
            moments.coordinates().p_value(),
            "p-value: noise of adjacent coordinates is uncorrelated",
        ),
    ]
}

fn neighbours(
    setting: &Setting,
    canary: &Record,
    background: &[Record],
    gradient: &[f64],
) -> Result<Neighbours, SimulationError> {
    let mut with_canary = background.to_vec();
    with_canary.push(canary.clone());
    let length = norm(gradient);
    Ok(Neighbours {
        without_canary: vec![setting.dataset(background)?],
        with_canary: vec![setting.dataset(&with_canary)?],
        direction: setting.rotate(&gradient.iter().map(|g| g / length).collect::<Vec<_>>()),
    })
}

fn project(release: &[i64], direction: &[f64]) -> f64 {
    release.iter().zip(direction).map(|(v, d)| *v as f64 * d).sum()
}
