//! How many rows a round computes at a node, including the padding that hides the size of its sample. Nodes pad by these
//! functions, so estimates and time limits agree with their work. They depend only on the job and on the sizes that the caller gives.

use std::collections::BTreeMap;

use tributary_dp::{Part, Unit};

use super::OperationPlan;
use super::sample_bound::bound_sample;
use crate::spec::{JobSpec, MAX_RECORDS_PER_PERSON};

/// The padding bound, in standard deviations above the mean sample size. Under the normal approximation, one sample in
/// three million exceeds it; the bound is exceeded more often if the mean sample size is small.
const PADDING_STANDARD_DEVIATIONS: f64 = 5.0;

/// The rows of a trainer's microbatch, which a privacy unit must fit into.
const MICROBATCH: usize = MAX_RECORDS_PER_PERSON as usize;

impl OperationPlan {
    /// Whether a privacy unit consists of the windows of plain texts, of which a round uses a limited number.
    #[must_use]
    pub fn limits_windows(&self, spec: &JobSpec) -> bool {
        spec.data.has_documents()
            && match self.unit {
                Unit::Record => self.groups_texts(spec),
                Unit::Person => true,
                Unit::Silo => false,
            }
    }

    /// Whether `data.max_windows_per_text` applies to this operation.
    #[must_use]
    pub fn draws_windows(&self) -> bool {
        self.operation.is_training() || self.version.limits_evaluated_windows()
    }

    /// Returns the most rows that a round uses of one privacy unit.
    #[must_use]
    pub fn rows_per_unit(&self, spec: &JobSpec) -> u32 {
        let largest = self.largest_unit(spec);
        if self.draws_windows() { largest.min(spec.data.windows_per_text()) } else { largest }
    }

    /// Like [`Self::rows_per_unit`], without regard to `data.max_windows_per_text`.
    fn largest_unit(&self, spec: &JobSpec) -> u32 {
        match self.unit {
            Unit::Person => spec.data.records_per_person().max(1),
            Unit::Record if self.limits_windows(spec) => MAX_RECORDS_PER_PERSON,
            Unit::Record | Unit::Silo => 1,
        }
    }

    /// Returns the probability that a training round computes a privacy unit of an agency with `declared` records.
    pub(super) fn gradient_rate(&self, spec: &JobSpec, declared: u64) -> f64 {
        self.sampling_rate() * spec.training.gradient_weight(declared)
    }

    /// Returns the number of rows to which a training round's computation is padded, so that its duration hides the sample
    /// size. An agency with `declared` records draws the sample from `rows` rows. Returns 0 if the duration
    /// reveals nothing about a sample.
    #[must_use]
    pub fn padded_rows(&self, spec: &JobSpec, declared: u64, rows: usize) -> usize {
        self.rounded_sample_rows(spec, declared, rows).min(self.padding_limit(spec, declared, rows))
    }

    /// Returns the number of rows beyond which no sample needs padding, because it exceeds them with a probability of at most
    /// 1e-9. It is the same for all tables within the `declared` count, and so shows nothing of their size. A larger table has no limit.
    #[must_use]
    pub fn padding_limit(&self, spec: &JobSpec, declared: u64, rows: usize) -> usize {
        let declared_rows = self.drawable_rows(spec, &TableSize::upper_bound(declared));
        if rows as u64 > declared_rows {
            return usize::MAX;
        }
        let rate = self.gradient_rate(spec, declared);
        let bound = bound_sample(declared_rows, self.rows_per_unit(spec), rate);
        // A sample of the whole table must leave a row of padding, or the omitted call of the trainer would show that sample.
        let limit = if bound == declared_rows { bound.saturating_add(1) } else { bound };
        usize::try_from(limit).unwrap_or(usize::MAX)
    }

    /// Like [`Self::padded_rows`], without the [limit](Self::padding_limit). The number follows from the table's true size,
    /// which its rounding to whole microbatches blurs.
    #[must_use]
    pub fn rounded_sample_rows(&self, spec: &JobSpec, declared: u64, rows: usize) -> usize {
        // A job with a `[repair]` section drops records at random, so it uses a sample even at a sampling rate of 1.
        let uses_all_records = self.gradient_rate(spec, declared) >= 1.0 && spec.repair.is_none();
        let sums_sample = self.operation.is_training() && self.local.is_none() && !uses_all_records;
        if self.release().is_none() || !sums_sample {
            return 0;
        }
        // A pretrained language model processes one record at a time, at high cost, so the number of rows to which the
        // sample is padded is not rounded up to whole microbatches.
        let row_multiple = if spec.model.tunes_language_model() { 1 } else { MICROBATCH };
        self.max_sampled_rows(spec, declared, rows).next_multiple_of(row_multiple)
    }

    /// Returns a high-probability upper bound on the size of a sample from `rows` rows. The size is a sum of independent
    /// draws of at most r rows each, with a variance of at most `q (1 - q) N r`, where q is the sampling rate and N is
    /// `rows`. Models whose rows are cheap omit the factor `1 - q`, which gives them a wider margin.
    #[must_use]
    pub fn max_sampled_rows(&self, spec: &JobSpec, declared: u64, rows: usize) -> usize {
        let rate = self.gradient_rate(spec, declared);
        let mean = rate * rows as f64;
        let unsampled = if spec.model.tunes_language_model() { 1.0 - rate } else { 1.0 };
        padding_bound(mean, mean * unsampled * f64::from(self.rows_per_unit(spec))).min(rows)
    }

    /// Returns the number of rows to which a round on held-out units is padded after it has scored `scored` rows.
    ///
    /// The first step follows from the agency's `declared` records, and has room for one more unit of the largest size. It
    /// is doubled until the rows fit, so that the duration shows only the number of doublings. The last step has room for
    /// the most windows of all those records, and is doubled only if the table exceeds its declared size.
    #[must_use]
    pub fn padded_held_out_rows(&self, spec: &JobSpec, declared: u64, scored: usize) -> usize {
        if self.release().is_none() || self.operation.part() != Part::HeldOut {
            return scored;
        }
        let records = self.max_held_out_rows(declared, 1);
        let windows = if self.limits_windows(spec) { self.rows_per_unit(spec) } else { 1 };
        // The room does not shrink with the job's limit on windows, because smaller steps would reveal more.
        let room = self.largest_unit(spec) as usize;
        let first = records.saturating_add(room);
        let last = records.saturating_mul(windows as usize).saturating_add(room);
        let doubled = |step: usize| {
            step.saturating_mul(
                scored.div_ceil(step).checked_next_power_of_two().unwrap_or(usize::MAX),
            )
        };
        if scored <= last { doubled(first).min(last) } else { doubled(last) }
    }

    /// Like [`Self::max_sampled_rows`], for the held-out units.
    fn max_held_out_rows(&self, rows: u64, rows_per_unit: u32) -> usize {
        let rate = self.holdout * self.sampling_rate();
        let mean = rate * rows as f64;
        padding_bound(mean, mean * (1.0 - rate) * f64::from(rows_per_unit))
    }

    /// Returns the number of rows to which one round applies the model at a node, including the padding. It is 0 unless the
    /// round trains or scores held-out units.
    #[must_use]
    pub fn computed_rows(&self, spec: &JobSpec, table: &TableSize) -> u64 {
        let rows = self.drawable_rows(spec, table);
        let expected = |rate: f64| (rate * rows as f64).ceil() as u64;
        if self.operation.part() == Part::HeldOut {
            let scored = match table.units {
                Some(_) => expected(self.holdout * self.sampling_rate()) as usize,
                None => self.max_held_out_rows(rows, self.rows_per_unit(spec)).min(rows as usize),
            };
            return self.padded_held_out_rows(spec, table.declared, scored) as u64;
        }
        let local = spec.training.local;
        let sampled = match (local, self.local_steps.or(local.and_then(|local| local.steps))) {
            _ if !self.operation.is_training() => 0,
            (Some(local), Some(steps)) => u64::from(steps) * u64::from(local.batch_size),
            (Some(local), None) => u64::from(local.epochs).saturating_mul(rows),
            (None, _) => expected(self.gradient_rate(spec, table.declared)),
        };
        sampled.max(self.padded_rows(spec, table.declared, rows as usize) as u64)
    }

    /// Returns the rows that a round would use if it took every privacy unit.
    pub(super) fn drawable_rows(&self, spec: &JobSpec, table: &TableSize) -> u64 {
        let limit = u64::from(self.rows_per_unit(spec));
        match &table.units {
            _ if !self.limits_windows(spec) => table.rows(),
            Some(units) => units.iter().map(|(rows, count)| limit.min(*rows) * count).sum(),
            // Each declared record may be a privacy unit of its own, whose texts reach the limit.
            None => table.declared.saturating_mul(limit),
        }
    }
}

/// Returns the number of rows to which a sample with this mean and variance of its size is padded.
fn padding_bound(mean: f64, variance: f64) -> usize {
    (mean + PADDING_STANDARD_DEVIATIONS * variance.sqrt()) as usize
}

/// The size of an agency's table, as far as it determines the work of a round.
#[derive(Debug, Clone, PartialEq)]
pub struct TableSize {
    declared: u64,
    /// The number of texts, persons or records with each number of rows; `None` if only `declared` is known.
    units: Option<BTreeMap<u64, u64>>,
    /// The mean number of tokens in a row; `None` if the rows fill the model's input.
    pub(super) tokens: Option<f64>,
}

impl TableSize {
    /// Returns the table with the most work among those with `declared` records. Estimates for it are public.
    #[must_use]
    pub fn upper_bound(declared: u64) -> Self {
        Self { declared, units: None, tokens: None }
    }

    /// Returns the size of a known table, from the rows of each text, person or record, and from the mean tokens of a row.
    /// Estimates for it must stay at the agency.
    #[must_use]
    pub fn measured(
        declared: u64,
        unit_rows: impl Iterator<Item = usize>,
        tokens: Option<f64>,
    ) -> Self {
        let mut units = BTreeMap::new();
        unit_rows.for_each(|rows| *units.entry(rows as u64).or_default() += 1);
        Self { declared, units: Some(units), tokens }
    }

    /// Returns the table whose `declared` records are all texts of one row with this many tokens.
    #[must_use]
    pub fn of_texts(declared: u64, tokens: u32) -> Self {
        Self { declared, units: Some([(1, declared)].into()), tokens: Some(tokens.into()) }
    }

    /// Returns the declared number of records.
    #[must_use]
    pub fn declared(&self) -> u64 {
        self.declared
    }

    /// Returns all rows or windows of a known table, and otherwise the declared records.
    #[must_use]
    pub fn rows(&self) -> u64 {
        let units = self.units.as_ref();
        units.map_or(self.declared, |units| units.iter().map(|(rows, count)| rows * count).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{JobTime, MAX_DOCUMENTS_PER_NODE, MAX_WINDOWS_PER_NODE, Placement, Plan};
    use crate::{Version, WrittenJob};

    /// Returns a private job on plain texts with a sampling rate of 1/8. `head` holds further top-level keys.
    fn job(head: &str, agencies: usize) -> WrittenJob {
        let job = include_str!("../../../job-spec/src/family/transformers/llama-8b.toml")
            .replace("rank = 8", "rank = 1");
        let privacy =
            "mode = \"record\"\nnoise_multiplier = 1.0\ndelta = 1e-6\nsampling_rate = 0.125";
        let mut spec =
            WrittenJob::from_toml(&format!("{head}\n{}", job.replace("mode = \"none\"", privacy)))
                .unwrap();
        spec.agencies = (0..agencies).map(|agency| format!("agency-{agency}")).collect();
        spec
    }

    const DRAFT: &str = "passes = \"auto\"";

    /// Returns a table of texts or persons that have the same number of windows.
    fn table(units: u64, windows: usize) -> TableSize {
        TableSize::measured(units, (0..units).map(|_| windows), Some(41.0))
    }

    /// Returns a job that holds out a tenth of 10,000 records at each agency.
    fn evaluated(has_persons: bool, windows: Option<u32>, version: Version) -> (JobSpec, Plan) {
        let mut spec = job("evaluation.holdout = 0.1", 3);
        if has_persons {
            spec.data.person_column = Some("who".into());
            spec =
                WrittenJob::from_toml(&spec.to_toml().unwrap().replace("\"record\"", "\"person\""))
                    .unwrap();
        }
        let mut spec = spec.resolve(&[10_000; 3]);
        spec.data.max_windows_per_text = windows;
        let plan = Plan::under(version.into(), &spec, &[10_000; 3], false).unwrap();
        (spec, plan)
    }

    #[test]
    fn the_public_bound_covers_texts_of_any_length_and_the_evaluation() {
        // Five standard deviations above the mean, 1,150 units are held out.
        for (has_persons, limit, version, scored_windows) in [
            (false, Some(4), Version::new(16).unwrap(), 4),
            (true, Some(4), Version::new(16).unwrap(), 4),
            (false, Some(4), Version::new(15).unwrap(), 256),
            (true, None, Version::new(15).unwrap(), 256),
        ] {
            let (spec, plan) = evaluated(has_persons, limit, version);
            let (bound, evaluation) = (TableSize::upper_bound(10_000), plan.evaluation().unwrap());
            assert_eq!(evaluation.computed_rows(&spec, &bound), 1150 * scored_windows + 256);
            for operation in [plan.main(), evaluation] {
                let rows = [1, 3, 100, 5000]
                    .map(|windows| operation.computed_rows(&spec, &table(10_000, windows)));
                assert!(rows.is_sorted() && rows[0] < rows[3], "{rows:?}");
                assert_eq!(rows[3], operation.computed_rows(&spec, &bound));
            }
            let time = JobTime::new(&spec, &plan).unwrap();
            let evaluations =
                time.evaluation_seconds(&bound) / time.round_seconds(evaluation, &bound);
            assert!((evaluations - 1.0).abs() < 1e-6, "{evaluations}");
        }
    }

    #[test]
    fn memory_counts_the_windows_of_texts_without_changing_a_released_limit() {
        let added_windows = |version, table: &TableSize| {
            let (spec, plan) = evaluated(false, Some(256), version);
            let bytes = |table: &TableSize| {
                plan.memory_bytes(
                    &spec,
                    table,
                    &spec.model.family().memory(&spec.data),
                    Placement::Memory,
                )
            };
            // A window has 2,050 values of 4 bytes.
            (bytes(table) - bytes(&TableSize::upper_bound(0))) / 8200
        };
        assert_eq!(added_windows(Version::new(16).unwrap(), &TableSize::upper_bound(100)), 800);
        assert_eq!(added_windows(Version::new(15).unwrap(), &TableSize::upper_bound(100)), 200);
        assert_eq!(added_windows(Version::new(15).unwrap(), &table(100, 30)), 3000);
    }

    #[test]
    fn a_limit_on_windows_adds_no_step_to_the_padding_of_a_declared_table() {
        let steps = |limit, scored: usize| {
            let (spec, plan) = evaluated(false, limit, Version::new(16).unwrap());
            let padded =
                |rows| plan.evaluation().unwrap().padded_held_out_rows(&spec, 10_000, rows);
            assert!((0..=scored).all(|rows| padded(rows) >= rows));
            (0..scored).filter(|rows| padded(*rows) != padded(rows + 1)).collect::<Vec<_>>()
        };
        assert_eq!(steps(None, 4856), [1406, 2812]);
        assert_eq!(steps(Some(4), 4856), [1406, 2812]);
        assert_eq!(steps(Some(4), 10_000), [1406, 2812, 4856, 9712]);
    }

    #[test]
    fn a_draft_computes_little_more_than_its_sample_of_short_texts() {
        let computed = |head: &str, agencies: usize| {
            let declared = vec![10_000 / agencies as u64; agencies];
            let spec = job(head, agencies).resolve(&declared);
            Plan::expected(&spec, &declared, false)
                .unwrap()
                .main()
                .computed_rows(&spec, &table(declared[0], 1))
        };
        // With a tenth of the texts held out, the mean samples are 375 and 112.5.
        assert_eq!([computed(DRAFT, 3), computed(DRAFT, 10)], [512, 177]);
        assert_eq!(computed("", 10), 961);
    }

    #[test]
    fn only_drafts_limit_the_windows_of_a_text() {
        let limit =
            |spec: &WrittenJob, texts: u64| spec.resolve(&[texts; 3]).data.max_windows_per_text;
        let mut draft = job(DRAFT, 3);
        assert_eq!(
            [5, 100, 700, 1 << 20].map(|texts| limit(&draft, texts)),
            [256, 13, 1, 1].map(Some)
        );
        assert_eq!(limit(&job("", 3), 700), None);
        draft.data.max_windows_per_text = Some(7);
        assert_eq!(limit(&draft, 700), Some(7));
        for (windows, person) in [(0, None), (257, None), (0, Some("who".to_owned()))] {
            (draft.data.max_windows_per_text, draft.data.person_column) = (Some(windows), person);
            assert!(
                draft.data.validate().unwrap_err().to_string().contains("max_windows_per_text")
            );
        }
    }

    #[test]
    fn an_agency_may_declare_as_many_texts_as_windows() {
        let refusal = |spec: &WrittenJob, texts: u64| {
            let declared = [5, texts, 5];
            let plan = Plan::expected(&spec.resolve(&declared), &declared, false);
            plan.err().map(|error| error.to_string())
        };
        let mut spec = job("", 3);
        assert_eq!(refusal(&spec, MAX_WINDOWS_PER_NODE), None);
        assert!(refusal(&spec, MAX_WINDOWS_PER_NODE + 1).unwrap().ends_with("split the dataset"));
        spec.data.max_windows_per_text = Some(9);
        assert!(refusal(&spec, MAX_DOCUMENTS_PER_NODE + 1).unwrap().contains("to at most 8"));
    }
}
