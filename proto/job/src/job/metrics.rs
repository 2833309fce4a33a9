//! Metrics from the published sums of a job's evaluation rounds.

use tributary_dp::Unit;

use super::Job;
use crate::evaluation::{
    Bins, Calibration, DIFFERENCE_LEN, EvaluationMetrics, Interval, LossComparison, NetworkResults,
    NetworkScoring, Quality, ScoreSums, ScoredModels, SumProperties, TOKENS_LEN, TaskCounts,
    TaskResults, mean_difference, mean_of_all_differences, measures_person_rows, smoothed_auc,
    take_variance_factor, z_score,
};
use crate::model::label_scale::LabelScale;
use crate::model::state::{ModelState, Normalisation};
use crate::plan::OperationPlan;
use crate::plan::attempt::AttemptKind;
use crate::round_kinds::EvaluationPoint;

impl Job {
    /// Returns the metrics of the evaluation rounds among the published sums, in order. Each sum is a round number and
    /// a packed integer vector.
    #[must_use]
    pub fn evaluation_points<'a>(
        &self,
        sums: impl IntoIterator<Item = (u32, &'a [u8])>,
    ) -> Vec<EvaluationPoint> {
        let plan = &self.plan;
        let Some((operation, source)) = plan.evaluation().zip(self.evaluation_source()) else {
            return Vec::new();
        };
        // With this z-score, the confidence intervals hold for all of the job's evaluations simultaneously.
        let simultaneous_z = z_score(plan.schedule.evaluations);
        let point = |(round, lanes): (u32, &[u8])| {
            let (values, source) = self.read_sum(lanes, source).unwrap_or((Vec::new(), source));
            let metrics = |deviations: f64| {
                let mut metrics = EvaluationMetrics::from_sum(&values, &source, deviations)?;
                if smooths_auc(operation, &source) {
                    metrics.auc = smoothed_auc(&values, &source, deviations);
                }
                if let Some(scoring) = self.network_scoring() {
                    metrics.log_loss = metrics.log_loss.map(|loss| scoring.in_loss_unit(loss));
                }
                if let Some(tasks) = self.task_results(lanes, deviations) {
                    (metrics.auc, metrics.accuracy) = (tasks.auc, tasks.accuracy);
                }
                Some(metrics)
            };
            EvaluationPoint {
                round,
                trained: plan.schedule.training_rounds_in(round),
                measured: metrics(z_score(1)),
                among_all: metrics(simultaneous_z),
            }
        };
        let is_evaluation_round =
            |round| plan.operation(round).is_some_and(|o| o.operation.is_evaluation());
        sums.into_iter().filter(|(round, _)| is_evaluation_round(*round)).map(point).collect()
    }

    /// As [`Job::evaluation_points`], with the counts of records converted to rows if the job weights persons' rows.
    pub fn evaluation_points_in_rows<'a>(
        &self,
        state: &ModelState,
        sums: impl IntoIterator<Item = (u32, &'a [u8])>,
    ) -> Vec<EvaluationPoint> {
        let (mut points, rows) = (self.evaluation_points(sums), self.plan.rows_per_count(state));
        let metrics =
            points.iter_mut().flat_map(|point| [&mut point.measured, &mut point.among_all]);
        metrics.flatten().for_each(|metrics| metrics.records *= rows);
        points
    }

    /// Computes the metrics from an evaluation's published sum (a packed integer vector) and survivor count. `None` if
    /// the job has no evaluation, the sum is malformed, or its noisy record count is below 1.
    #[must_use]
    pub fn quality(&self, sum: &[u8], survivors: usize) -> Option<Quality> {
        let operation = self.plan.evaluation()?;
        let sigma = noise_bound(operation, survivors);
        let (values, source) =
            self.read_sum(sum, SumProperties { sigma, ..self.evaluation_source()? })?;
        let mut quality = Quality::from_sum(&values, &source)?;
        if smooths_auc(operation, &source) {
            let auc = smoothed_auc(&values, &source, z_score(1));
            (quality.auc, quality.auc_between) =
                (auc.map(|auc| auc.value), auc.map(|auc| [auc.low, auc.high]));
        }
        if let Some(scoring) = self.network_scoring() {
            quality.log_loss = scoring.in_loss_unit(quality.log_loss);
        }
        // Before manifest version 13, the half-width of the accuracy's confidence interval (`accuracy_within`) treats
        // the records of one privacy unit as independent.
        if !operation.version.has_clustered_accuracy_interval() {
            let independent_records = SumProperties { weight: 1.0, ..source };
            quality.accuracy_within =
                Quality::from_sum(&values, &independent_records)?.accuracy_within;
        }
        if let Some(TaskResults { auc, accuracy, .. }) = self.task_results(sum, z_score(1)) {
            (quality.auc, quality.auc_between) =
                (auc.map(|auc| auc.value), auc.map(|auc| [auc.low, auc.high]));
            (quality.accuracy, quality.accuracy_within) =
                (accuracy.map(|mean| mean.value), accuracy.map(|mean| mean.margin()));
        }
        Some(quality)
    }

    /// Returns a warning if the last evaluation among the published `sums` lacks records that training counted. Only an
    /// evaluation that counts each record once can show that.
    pub fn evaluation_count_warning<'a>(
        &self,
        state: &ModelState,
        sums: impl IntoIterator<Item = (u32, &'a [u8])>,
    ) -> Option<String> {
        let data = &self.spec().data;
        if !data.has_single_label() || data.person_column.is_some() {
            return None;
        }
        let is_evaluation =
            |round| self.plan.operation(round).is_some_and(|plan| plan.operation.is_evaluation());
        let (_, sum) = sums.into_iter().filter(|(round, _)| is_evaluation(*round)).last()?;
        let (values, source) = self.read_sum(sum, self.evaluation_source()?)?;
        let found = Quality::from_sum(&values, &source)?.records;
        let variance = source.sigma * source.sigma * values.len() as f64;
        let expected = self.plan.expects_more_held_out(state, found, variance)?;
        Some(format!(
            "The last evaluation counted about {found:.0} records instead of about {expected:.0}, so its metrics may not \
             describe the data. An export was broken, an agency was absent, or many records share one key. `tributary \
             evaluate` measures the model again."
        ))
    }

    /// Returns the sentence that dates the row account of a job whose tables may change.
    #[must_use]
    pub fn row_account_note(&self) -> Option<&'static str> {
        let applies = self.version().allows_changing_tables()
            && self.spec().counts_rows()
            && !self.spec().only_evaluates();
        applies.then_some("The rows were checked before training; later exports may have differed.")
    }

    /// Whether an evaluation round's packed sum counts clearly more records than its noise alone would.
    pub(crate) fn evaluation_exceeds_noise(&self, sum: &[u8]) -> bool {
        let read = self.evaluation_source().and_then(|source| self.read_sum(sum, source));
        read.is_some_and(|(values, source)| Quality::exceeds_noise(&values, &source))
    }

    /// Reads an evaluation round's packed sum if the job counts each text or person once, assuming that all agencies added
    /// noise. Returns `None` for other jobs, and if noise dominates the sum.
    #[must_use]
    pub fn score_sums(&self, sum: &[u8]) -> Option<ScoreSums> {
        let (values, source) = self.read_sum(sum, self.evaluation_source()?)?;
        ScoreSums::from_sum(&values, source.sigma)
    }

    /// Whether [`Self::score_sums`] also describe a second model.
    #[must_use]
    pub fn scores_base(&self) -> bool {
        self.plan.evaluation().and_then(|plan| plan.per_record).is_some_and(ScoredModels::has_base)
    }

    /// Reads from an evaluation round's packed sum by how much the model's loss exceeds that of the second model, on the scale
    /// on which [`LOSS_CAP`](crate::evaluation::LOSS_CAP) is a record's largest loss. With noise, each privacy unit counts once.
    /// Returns `None` if the evaluation has no [`Pairing`](crate::evaluation::Pairing), or if noise dominates the sum.
    /// The two estimates are those of [`mean_difference`] and [`mean_of_all_differences`].
    #[must_use]
    pub fn loss_difference(&self, sum: &[u8]) -> Option<(Interval, Interval)> {
        let operation = self.plan.evaluation()?;
        let (weight, (_, source)) =
            (operation.pairing?.weight, self.read_sum(sum, self.evaluation_source()?)?);
        let values = decode_all(operation, sum)?;
        let own = values.last_chunk::<DIFFERENCE_LEN>()?;
        // Without noise every row counts, although the rows of a person are not independent.
        let clustering = if operation.release().is_some() { 1.0 } else { source.weight };
        let (own, sigma) = (own.map(|value| value / weight), source.sigma / weight);
        let all = mean_of_all_differences(&own, sigma, clustering, z_score(1));
        mean_difference(&own, sigma, clustering, z_score(1)).zip(all)
    }

    /// Returns the packed sum from which the second model's metrics are read like the model's own, if an evaluation round's
    /// sum holds them.
    #[must_use]
    pub fn compared_sum(&self, sum: &[u8]) -> Option<Vec<u8>> {
        let operation = self.plan.evaluation()?;
        operation.pairing.filter(|pairing| pairing.measures_both)?;
        let mut values = operation.from_lanes(&operation.unpack(sum)?);
        values.rotate_left(operation.metrics_len());
        Some(operation.pack(&operation.to_lanes(&values)))
    }

    /// Computes the model's calibration from an evaluation round's packed sum, assuming that all agencies added noise.
    /// Returns `None` if the job has no evaluation, or if the sum is malformed or [`Calibration::from_sum`] returns
    /// `None`.
    #[must_use]
    pub fn calibration(&self, sum: &[u8], norm: &Normalisation) -> Option<Calibration> {
        if let Some(results) = self.network_results(sum, z_score(1)) {
            let model = self.quality(sum, self.plan.thresholds.n.into())?.log_loss;
            let (constant, margin) = (results.constant.value, z_score(1) * results.noise);
            let loss = LossComparison { model, constant, margin };
            return Some(Calibration::from_network(&self.spec().model, loss));
        }
        let (values, source) = self.read_sum(sum, self.evaluation_source()?)?;
        let data = &self.spec().data;
        let scale = LabelScale::from_data(data, norm);
        let found = Calibration::from_sum(&values, &source, &data.label, scale)?;
        // Earlier versions keep the cards that they have stored.
        Some(if self.version().tests_gain_over_constant() { found.with_gain_test() } else { found })
    }

    /// Returns how evaluation rounds score a custom network without a label, if they compare it with constants.
    #[must_use]
    pub fn network_scoring(&self) -> Option<NetworkScoring<'_>> {
        NetworkScoring::for_rounds(self.spec(), self.plan.main().version)
    }

    /// Reads such a round's packed sum, assuming that all agencies added noise. `deviations` is the intervals' z-score.
    #[must_use]
    pub fn network_results(&self, sum: &[u8], deviations: f64) -> Option<NetworkResults> {
        let values = decode_sum(self.plan.evaluation()?, sum)?;
        self.network_scoring()?.read(&values, &self.evaluation_source()?, deviations)
    }

    /// Reads the packed sum of an evaluation of several targets, assuming that all agencies added noise. `deviations` is the
    /// intervals' z-score.
    #[must_use]
    pub fn task_results(&self, sum: &[u8], deviations: f64) -> Option<TaskResults> {
        let counts = TaskCounts::for_job(self.spec())?;
        let (_, source) = self.read_sum(sum, self.evaluation_source()?)?;
        counts.read(&decode_sum(self.plan.evaluation()?, sum)?, &source, deviations)
    }

    /// Returns the values of a packed sum from which metrics are computed, and their properties. These are those of
    /// `source`, with the weight of a person if the sum measures it.
    fn read_sum(&self, sum: &[u8], mut source: SumProperties) -> Option<(Vec<f64>, SumProperties)> {
        let operation = self.plan.evaluation()?;
        let mut values = decode_sum(operation, sum)?;
        let measures_rows = measures_person_rows(self.spec(), operation.version);
        if matches!(source.bins, Bins::Numbers | Bins::Tasks) {
            let last = values.last().copied().filter(|_| measures_rows);
            values.truncate(TOKENS_LEN);
            values.extend(last);
        }
        if measures_rows {
            source.weight = take_variance_factor(&mut values, &source)?;
        }
        Some((values, source))
    }

    /// Returns the binning and noise of evaluation sums, assuming that every agency of the job added noise; `None` if
    /// the job has no evaluation.
    #[must_use]
    pub fn evaluation_source(&self) -> Option<SumProperties> {
        let (spec, operation) = (self.spec(), self.plan.evaluation()?);
        // The largest total that one privacy unit can add to the counts.
        let weight = match operation.unit {
            // A person's total is divided by at least their number of rows.
            Unit::Person if spec.data.row_account && spec.data.has_label() => 1.0,
            // Clipping bounds a privacy unit's L2 norm by `sqrt(2)`, so by the Cauchy-Schwarz inequality its counts
            // add up to at most `sqrt(2 * vector_len)`.
            Unit::Person => {
                let max_weight = (2.0 * f64::from(operation.vector_len)).sqrt();
                f64::from(spec.data.records_per_person()).min(max_weight)
            }
            Unit::Record if operation.groups_texts(spec) => {
                (2.0 * f64::from(operation.vector_len)).sqrt()
            }
            Unit::Record | Unit::Silo => 1.0,
        };
        let sigma = noise_bound(operation, usize::from(self.plan.thresholds.n));
        Some(SumProperties { bins: operation.bins(spec), sigma, weight })
    }
}

/// Returns the standard deviation of the noise in a sum of `survivors` vectors if its attempt tolerated dropouts. The
/// metrics are computed from the sum alone, so they allow for the noisier kind of attempt.
fn noise_bound(operation: &OperationPlan, survivors: usize) -> f64 {
    operation.for_attempt(AttemptKind::Tolerant, survivors).noise_in_units(survivors)
}

/// Whether the reported AUC is [`smoothed_auc`]. Earlier versions keep the values that their results have stored.
fn smooths_auc(operation: &OperationPlan, source: &SumProperties) -> bool {
    operation.version.smooths_auc() && source.bins == Bins::LogOdds && source.sigma > 0.0
}

/// Returns the values of a sum that concern the job's own model.
fn decode_sum(operation: &OperationPlan, lanes: &[u8]) -> Option<Vec<f64>> {
    let mut values = decode_all(operation, lanes)?;
    values.truncate(operation.metrics_len());
    Some(values)
}

/// Unpacks a sum and converts it from fixed-point integers to real values.
fn decode_all(operation: &OperationPlan, lanes: &[u8]) -> Option<Vec<f64>> {
    let values = operation.from_lanes(&operation.unpack(lanes)?);
    Some(values.iter().map(|v| *v as f64 / operation.scale()).collect())
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::{JOB, manifest};
    use crate::{Job, Manifest};

    #[test]
    fn intervals_without_noise_allow_for_the_measured_rows_of_persons() {
        let text = format!("{JOB}[evaluation]\nevery = 5\n")
            .replace("mode = \"record\"\nepsilon = 2.0\n", "mode = \"none\"\n")
            .replace("[data]\n", "[data]\nperson_column = \"who\"\n");
        let job = |version| Job::new(Manifest { version, ..manifest(&text) }).unwrap();
        let (old, job) = (job(13), job(14));
        let operation = job.plan().evaluation().unwrap();
        let length = old.plan().evaluation().unwrap().vector_len as usize;
        assert_eq!(operation.vector_len as usize, length + 1);
        // Of 900 rows, 450 negatives and 450 positives are in the lowest bin, so the accuracy is one half.
        let margin = |rows_per_person: usize| {
            let mut values = vec![0.0; length + 1];
            (values[0], values[length / 2]) = (450.0, 450.0);
            values[length] = (900 / rows_per_person) as f64
                * crate::evaluation::person_rows_value(rows_per_person);
            let counts: Vec<i64> =
                values.iter().map(|value| (value * operation.scale()).round() as i64).collect();
            assert!(job.plan().rules.unwrap().reading(&counts).is_some());
            let sum = operation.pack(&operation.to_lanes(&counts));
            job.quality(&sum, 5).unwrap().accuracy_within.unwrap()
        };
        for (rows, persons) in [(1, 900.0_f64), (30, 30.0)] {
            assert!(
                (margin(rows) - 1.96 * (0.25 / persons).sqrt()).abs() < 1e-3,
                "{}",
                margin(rows)
            );
        }
    }

    #[test]
    fn accuracy_interval_allows_for_clustered_records_from_version_13() {
        let text = format!("{JOB}[evaluation]\n")
            .replace("mode = \"record\"", "mode = \"person\"")
            .replace("[data]\n", "[data]\nperson_column = \"who\"\n");
        for version in [12, 13] {
            let job = Job::new(Manifest { version, ..manifest(&text) }).unwrap();
            let operation = job.plan().evaluation().unwrap();
            let source = job.evaluation_source().unwrap();
            assert!(source.weight > 1.0);
            // Every value of the sum corresponds to 50 records.
            let counts = vec![(50.0 * operation.scale()) as i64; operation.vector_len as usize];
            let sum = operation.pack(&operation.to_lanes(&counts));
            let values = super::decode_sum(operation, &sum).unwrap();
            let weight = if version == 12 { 1.0 } else { source.weight };
            let expected =
                super::Quality::from_sum(&values, &super::SumProperties { weight, ..source });
            assert_eq!(
                job.quality(&sum, 5).unwrap().accuracy_within,
                expected.unwrap().accuracy_within
            );
        }
    }
}
