//! How many rows a training round computes at a node, including the padding that hides the size of its sample, and how long
//! that takes for a pretrained model. It depends only on the job and on the sizes that the caller gives.

use tributary_dp::Unit;

use super::{OperationPlan, Plan};
use crate::spec::{JobSpec, MAX_RECORDS_PER_PERSON, ModelSpec};

/// The padding bound, in standard deviations above the mean sample size. Under the normal approximation, one sample in
/// three million exceeds it; the bound is exceeded more often if the mean sample size is small.
const PADDING_STANDARD_DEVIATIONS: f64 = 5.0;

/// The rows of a trainer's microbatch, which a privacy unit must fit into.
const MICROBATCH: usize = MAX_RECORDS_PER_PERSON as usize;

/// Assumed floating-point operations per second of one processor core. This corresponds to 150 tokens per second for
/// distilgpt2.
const CORE_FLOPS: f64 = 5e10;

/// Operations per parameter and token: two forward and two backward. A frozen base needs no weight gradients.
const FLOPS_PER_PARAMETER: f64 = 4.0;

/// The overhead per transformer block of computing one record on its own, as nodes do. Measured with pythia-14m.
const SECONDS_PER_BLOCK: f64 = 0.008;

/// The length of a short text, in tokens.
const SHORT_TEXT_TOKENS: u32 = 32;

impl OperationPlan {
    /// Returns the number of rows to which a training round's computation is padded, so that its duration hides the sample
    /// size. The sample is drawn from `rows` rows. Returns 0 if the duration reveals nothing about a sample.
    #[must_use]
    pub fn padded_rows(&self, spec: &JobSpec, rows: usize) -> usize {
        // A job with a `[repair]` section drops records at random, so it uses a sample even at a sampling rate of 1.
        let uses_all_records = self.sampling_rate() >= 1.0 && spec.repair.is_none();
        let sums_sample = self.operation.is_training() && self.local.is_none() && !uses_all_records;
        if self.release().is_none() || !sums_sample {
            return 0;
        }
        // A pretrained language model processes one record at a time, at high cost, so the number of rows to which the
        // sample is padded is not rounded up to whole microbatches.
        let row_multiple = if spec.model.tunes_language_model() { 1 } else { MICROBATCH };
        self.max_sampled_rows(spec, rows).next_multiple_of(row_multiple)
    }

    /// Returns a high-probability upper bound on the size of a sample from `rows` rows. The size is a sum of independent
    /// draws of at most r rows each, with a variance of at most `q (1 - q) N r`, where q is the sampling rate and N is
    /// `rows`. Models whose rows are cheap omit the factor `1 - q`, which gives them a wider margin.
    #[must_use]
    pub fn max_sampled_rows(&self, spec: &JobSpec, rows: usize) -> usize {
        let rows_per_unit = match self.unit {
            Unit::Record if spec.data.has_documents() && self.groups_texts(spec) => {
                spec.data.windows_per_text()
            }
            Unit::Person => spec.data.records_per_person(),
            Unit::Record | Unit::Silo => 1,
        };
        let rate = self.sampling_rate();
        let mean = rate * rows as f64;
        let unsampled = if spec.model.tunes_language_model() { 1.0 - rate } else { 1.0 };
        Self::padding_bound(mean, mean * unsampled * f64::from(rows_per_unit)).min(rows)
    }

    /// Returns the number of rows to which a sample with this mean and variance of its size is padded.
    #[must_use]
    pub fn padding_bound(mean: f64, variance: f64) -> usize {
        (mean + PADDING_STANDARD_DEVIATIONS * variance.sqrt()) as usize
    }

    /// Returns the number of rows that a training round computes at a node with `rows` rows, including the padding.
    #[must_use]
    pub fn computed_rows(&self, spec: &JobSpec, rows: u64) -> u64 {
        let sampled = match (spec.training.local, self.local_steps) {
            (Some(local), Some(steps)) => u64::from(steps) * u64::from(local.batch_size),
            (Some(local), None) => u64::from(local.epochs).saturating_mul(rows),
            (None, _) => (self.sampling_rate() * rows as f64).ceil() as u64,
        };
        sampled.max(self.padded_rows(spec, rows as usize) as u64)
    }

    /// Returns the most rows that a training round uses of one declared record. It exceeds 1 only if whole texts are
    /// declared.
    #[must_use]
    pub fn rows_per_declared_record(&self, spec: &JobSpec) -> u32 {
        let declares_texts =
            spec.data.has_documents() && self.unit == Unit::Record && self.groups_texts(spec);
        if declares_texts { spec.data.windows_per_text() } else { 1 }
    }
}

/// The size of an agency's table, as far as it determines the time of a round.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TableSize {
    /// The rows or windows that a round would use at a sampling rate of 1.
    pub rows: u64,
    /// The mean number of tokens in a row; `None` if the rows fill the model's input.
    pub tokens: Option<f64>,
}

/// Estimates the time to fine-tune a pretrained model on one processor core, from a count of operations. Start-up,
/// evaluation and communication are not included.
#[derive(Debug, Clone, Copy)]
pub struct TuningTime<'a> {
    spec: &'a JobSpec,
    plan: &'a Plan,
    /// The parameters that a token is multiplied with, which exclude the table of input embeddings.
    parameters: f64,
    blocks: u32,
    /// The length of a full row, in tokens or image patches.
    positions: u32,
}

impl<'a> TuningTime<'a> {
    /// Returns `None` for a model without a pretrained base, for a job that only evaluates, and for a job with
    /// `training.local`, which reads all records in every round.
    #[must_use]
    pub fn new(spec: &'a JobSpec, plan: &'a Plan) -> Option<Self> {
        let context = spec.data.text.as_ref().map(|text| text.context);
        let table = |vocabulary: u32, width: u32| f64::from(vocabulary) * f64::from(width);
        let (parameters, blocks, positions) = match &spec.model {
            ModelSpec::Pretrained(model) => {
                let base = &model.resolved.network;
                let inputs = if base.tied { 0.0 } else { table(base.vocabulary, base.width) };
                (base.parameter_count() as f64 - inputs, base.layers, context?)
            }
            ModelSpec::Transformers(model) => {
                let base = &model.resolved.architecture;
                let outputs =
                    if base.task.has_head() { 0.0 } else { table(base.vocabulary, base.width) };
                let positions = context.unwrap_or(base.positions);
                (base.linear_parameters as f64 + outputs, base.layers, positions)
            }
            _ => return None,
        };
        let sums_gradients = spec.training.local.is_none() && !spec.only_evaluates();
        sums_gradients.then_some(Self { spec, plan, parameters, blocks, positions })
    }

    /// Returns the seconds of a training round at a real node, including its padding.
    #[must_use]
    pub fn node_seconds_per_round(&self, table: TableSize) -> f64 {
        let rows = self.plan.main().computed_rows(self.spec, table.rows) as f64;
        rows * (self.seconds_per_row(table) + SECONDS_PER_BLOCK * f64::from(self.blocks))
    }

    /// Returns the processor seconds of a training round of all agencies in a simulation, which pads nothing and computes
    /// in batches.
    #[must_use]
    pub fn simulated_seconds_per_round(&self, tables: &[TableSize]) -> f64 {
        let main = self.plan.main();
        let seconds = tables.iter().map(|table| table.rows as f64 * self.seconds_per_row(*table));
        main.sampling_rate() * (1.0 - main.holdout) * seconds.sum::<f64>()
    }

    /// Returns the tables with the shortest and with the longest texts that matter, for an agency whose texts have unknown
    /// lengths.
    #[must_use]
    pub fn assumed_tables(&self, declared: u64) -> [TableSize; 2] {
        let windows = self.plan.main().rows_per_declared_record(self.spec);
        [
            TableSize { rows: declared, tokens: Some(self.short_tokens().into()) },
            TableSize { rows: declared.saturating_mul(windows.into()), tokens: None },
        ]
    }

    /// Describes the time of all training rounds at real nodes, from the agencies' declared records alone. Returns `None` for
    /// a classifier, whose nodes may cache most of their work.
    #[must_use]
    pub fn describe_for_declared(&self, declared: &[u64]) -> Option<String> {
        let tables = self.assumed_tables(declared.iter().copied().max()?);
        let [short, long] = tables.map(|table| self.describe(self.node_seconds_per_round(table)));
        let windows = self.plan.main().rows_per_declared_record(self.spec);
        let (short_tokens, long_tokens) = (self.short_tokens(), windows * self.positions);
        let shorter = (short_tokens < long_tokens)
            .then_some(short?)
            .map(|short| format!(", or {short} with texts of {short_tokens} tokens"));
        Some(format!(
            "{} on one processor core of the largest agency with texts of {long_tokens} tokens or more{}",
            long?,
            shorter.unwrap_or_default()
        ))
    }

    /// Describes the time of all training rounds, as in "about 12 min". Returns `None` for a classifier.
    #[must_use]
    pub fn describe(&self, seconds_per_round: f64) -> Option<String> {
        let seconds = seconds_per_round * f64::from(self.plan.schedule.training);
        self.spec.model.tunes_language_model().then(|| match seconds {
            ..90.0 => format!("about {:.0} s", seconds.ceil()),
            90.0..5400.0 => format!("about {:.0} min", seconds / 60.0),
            5400.0..36_000.0 => format!("about {:.1} h", seconds / 3600.0),
            _ => format!("about {:.0} h", seconds / 3600.0),
        })
    }

    fn short_tokens(&self) -> u32 {
        SHORT_TEXT_TOKENS.min(self.positions)
    }

    fn seconds_per_row(&self, table: TableSize) -> f64 {
        let tokens = table.tokens.unwrap_or(self.positions.into());
        tokens * FLOPS_PER_PARAMETER * self.parameters / CORE_FLOPS
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Version;
    use crate::plan::{MAX_DOCUMENTS_PER_NODE, MAX_WINDOWS_PER_NODE};

    /// Returns a private job on plain texts with a sampling rate of 1/8. `head` holds further top-level keys.
    fn job(head: &str, agencies: usize) -> JobSpec {
        let job =
            include_str!("../family/transformers/llama-8b.toml").replace("rank = 8", "rank = 1");
        let privacy =
            "mode = \"record\"\nnoise_multiplier = 1.0\ndelta = 1e-6\nsampling_rate = 0.125";
        let mut spec =
            JobSpec::from_toml(&format!("{head}\n{}", job.replace("mode = \"none\"", privacy)))
                .unwrap();
        spec.agencies = (0..agencies).map(|agency| format!("agency-{agency}")).collect();
        spec
    }

    const DRAFT: &str = "passes = \"auto\"";

    #[test]
    fn a_draft_computes_little_more_than_its_sample_of_short_texts() {
        let computed = |head: &str, agencies: usize| {
            let declared = vec![10_000 / agencies as u64; agencies];
            let spec = job(head, agencies).with_resolved_defaults(&declared);
            Plan::expected(&spec, &declared, false)
                .unwrap()
                .main()
                .computed_rows(&spec, declared[0])
        };
        // With a tenth of the texts held out, the mean samples are 375 and 112.5.
        assert_eq!([computed(DRAFT, 3), computed(DRAFT, 10)], [512, 177]);
        assert_eq!(computed("", 10), 961);
    }

    #[test]
    fn only_new_drafts_for_current_nodes_limit_the_windows_of_a_text() {
        let limit = |spec: &JobSpec, texts: u64| {
            spec.with_resolved_defaults(&[texts; 3]).data.max_windows_per_text
        };
        let mut draft = job(DRAFT, 3);
        assert_eq!(
            [5, 100, 700, 1 << 20].map(|texts| limit(&draft, texts)),
            [256, 13, 1, 1].map(Some)
        );
        assert_eq!(
            Version::minimum_for(&draft.with_resolved_defaults(&[700; 3])),
            Version::FIFTEEN
        );
        assert_eq!(limit(&job("", 3), 700), None);
        draft.limit_version(Version::OF_RELEASE_0_5);
        assert_eq!(
            Version::minimum_for(&draft.with_resolved_defaults(&[700; 3])),
            Version::FOURTEEN
        );
        draft.data.max_windows_per_text = Some(7);
        assert_eq!(limit(&draft, 700), Some(7));
        for (windows, person) in [(0, None), (257, None), (7, Some("who".to_owned()))] {
            (draft.data.max_windows_per_text, draft.data.person_column) = (Some(windows), person);
            assert!(
                draft.data.validate().unwrap_err().to_string().contains("max_windows_per_text")
            );
        }
    }

    #[test]
    fn an_agency_may_declare_as_many_texts_as_windows() {
        let refusal = |spec: &JobSpec, texts: u64| {
            let declared = [5, texts, 5];
            let plan = Plan::expected(&spec.with_resolved_defaults(&declared), &declared, false);
            plan.err().map(|error| error.to_string())
        };
        let mut spec = job("", 3);
        assert_eq!(refusal(&spec, MAX_WINDOWS_PER_NODE), None);
        assert!(refusal(&spec, MAX_WINDOWS_PER_NODE + 1).unwrap().ends_with("split the dataset"));
        spec.data.max_windows_per_text = Some(9);
        assert!(refusal(&spec, MAX_DOCUMENTS_PER_NODE + 1).unwrap().contains("to at most 8"));
    }

    #[test]
    fn the_time_counts_tokens_and_only_a_nodes_padding() {
        let spec = job(DRAFT, 10).with_resolved_defaults(&[1000; 10]);
        let plan = Plan::expected(&spec, &[1000; 10], false).unwrap();
        // These are the dimensions of pythia-14m.
        let time =
            TuningTime { parameters: 7.6e6, blocks: 6, ..TuningTime::new(&spec, &plan).unwrap() };
        let table = TableSize { rows: 1000, tokens: Some(41.0) };
        let simulated = time.simulated_seconds_per_round(&[table; 10]) / 1250.0;
        let at_node = time.node_seconds_per_round(table) / 177.0;
        assert!((simulated - 0.025).abs() < 0.001 && (at_node - 0.073).abs() < 0.001);
        let describe = |seconds: f64| time.describe(seconds / f64::from(plan.schedule.training));
        assert_eq!(describe(720.0).unwrap(), "about 12 min");
        assert_eq!(describe(9000.0).unwrap(), "about 2.5 h");
        assert!(
            time.describe_for_declared(&[1000; 10]).unwrap().ends_with("with texts of 32 tokens")
        );
    }
}
