//! Estimates the resources for fine-tuning a pretrained language model, and whether the gradients can outweigh the
//! privacy noise.

use serde::Serialize;
use tributary_engine::{computed_rows_per_round, computed_windows_of_long_texts};
use tributary_job::spec::MAX_RECORDS_PER_PERSON;
use tributary_job::{JobSpec, Plan};
use tributary_render::Section;
use tributary_training::Compute;
use tributary_training::compute::Precision;
use tributary_training::trainers::Footprint;

/// Assumed floating-point operations per second of one processor core. This corresponds to 160 tokens per second for
/// distilgpt2.
const CORE_FLOPS: f64 = 5e10;

/// Operations per parameter and token: two forward and two backward. A frozen base needs no weight gradients.
const FLOPS_PER_PARAMETER: f64 = 4.0;

/// Number of passes over the data below which a warning is given.
const MIN_PASSES: f64 = 0.5;

/// Estimates for a job with a pretrained base.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct TuningPlan {
    /// The expected number of times that a record is sampled, over all training rounds.
    pub passes: f64,
    /// Memory in bytes that the libtorch trainer needs for the base model and one thread's activations; `None` if the
    /// libtorch trainer cannot train the model.
    pub memory_bytes: Option<u64>,
    /// Device memory in bytes that the transformers trainer needs at the precisions `full`, `mixed` and `4bit`.
    pub transformers_memory_bytes: [u64; 3],
    /// Processor seconds of a round at the largest agency, if every record has the maximum number of tokens. If
    /// the lengths of plain texts are unknown, each is assumed to fill [`MAX_RECORDS_PER_PERSON`] windows.
    pub core_seconds_per_round: f64,
    /// If the lengths of plain texts are unknown, the processor seconds for texts of one window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub core_seconds_with_short_texts: Option<f64>,
    /// The L2 norm of a round's noise divided by that of the largest possible average gradient; absent in mode `none`.
    pub noise_to_signal: Option<f64>,
    #[serde(skip)]
    noise_warning: Option<String>,
}

impl TuningPlan {
    /// Computes the estimates. `declared` holds each agency's declared record count, and `rows` the number of rows or
    /// windows in the largest table, if it is known. Returns `None` for a model without a pretrained base, for a job
    /// that only evaluates, and for a job with `training.local`, which reads all records in every round.
    pub fn new(spec: &JobSpec, plan: &Plan, declared: &[u64], rows: Option<u64>) -> Option<Self> {
        let footprint = |precision| {
            Footprint::new((&spec.model, &spec.data), &Compute { precision, ..Compute::default() })
        };
        let full = footprint(Precision::Full)
            .filter(|_| spec.training.local.is_none() && !spec.only_evaluates())?;
        let footprints = [full, footprint(Precision::Mixed)?, footprint(Precision::FourBit)?];
        let records = declared.iter().map(|count| *count as f64).sum::<f64>().max(1.0);
        let (rounds, sampling_rate) = (plan.schedule.training, plan.batch / records);
        let seconds = |rows: u64| {
            let tokens = rows as f64 * f64::from(full.positions);
            tokens * FLOPS_PER_PARAMETER * full.base_parameters as f64 / CORE_FLOPS
        };
        let largest = rows.or(declared.iter().copied().max())?;
        let computed = computed_rows_per_round(spec, plan.main(), largest);
        let long_texts =
            computed_windows_of_long_texts(spec, plan.main(), largest).filter(|_| rows.is_none());
        let memory = spec.model.family().memory(&spec.data);
        let memory = memory.frozen.saturating_add(memory.microbatch.unwrap_or(0));
        Some(Self {
            passes: sampling_rate * f64::from(rounds),
            memory_bytes: tributary_training::trainers::needs_libtorch_trainer(&spec.model)
                .then_some(memory),
            transformers_memory_bytes: footprints.map(|footprint| footprint.total_bytes()),
            core_seconds_per_round: seconds(long_texts.unwrap_or(computed)),
            core_seconds_with_short_texts: long_texts.map(|_| seconds(computed)),
            noise_to_signal: plan.noise_to_signal(spec),
            noise_warning: plan.learning_warning(spec),
        })
    }

    /// Returns warnings if the noise is too large or too little of the data is read.
    pub fn warnings(&self) -> Vec<String> {
        let coverage_warning = (self.passes < MIN_PASSES).then(|| {
            format!(
                "only about {:.1} % of the texts are read. Raise training.rounds or privacy.sampling_rate to read more",
                100.0 * self.passes
            )
        });
        self.noise_warning.iter().cloned().chain(coverage_warning).collect()
    }

    /// Returns the fine-tuning section of the plan report.
    pub fn section(&self) -> Section {
        let seconds = self.core_seconds_per_round.ceil();
        let lengths = self.core_seconds_with_short_texts.map(|short| {
            format!(
                " if each text fills {MAX_RECORDS_PER_PERSON} windows, or {} s if it fills one",
                short.ceil()
            )
        });
        let lengths = lengths.unwrap_or_default();
        let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
        let [full, mixed, four_bit] = self.transformers_memory_bytes.map(gib);
        let section = Section::new("Tuning").facts([
            ("passes over the data", format!("{:.2}", self.passes)),
            (
                "memory per node",
                self.memory_bytes.map(|bytes| format!("about {:.1} GiB with libtorch", gib(bytes))).unwrap_or_default(),
            ),
            (
                "memory with transformers",
                format!("about {full:.1} GiB; {mixed:.1} GiB in bfloat16, {four_bit:.1} GiB with a 4-bit base"),
            ),
            (
                "time per round",
                format!("up to about {seconds} s on one processor core of the largest agency{lengths}"),
            ),
            (
                "noise / largest gradient",
                self.noise_to_signal.map(|ratio| format!("{ratio:.2}")).unwrap_or_default(),
            ),
        ]);
        section.warn(self.warnings())
    }
}
