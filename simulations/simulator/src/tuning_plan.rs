//! Estimates the resources for fine-tuning a pretrained language model, and whether the gradients can outweigh the
//! privacy noise.

use serde::Serialize;
use tributary_job::plan::{Footprint, JobTime, Needs, TableSize, describe_seconds};
use tributary_job::{JobSpec, Plan};
use tributary_render::Section;
use tributary_training::compute::Precision;

/// Number of passes over the data below which a warning is given.
const MIN_PASSES: f64 = 0.5;

/// A job that reads this many texts gets no such warning, however many it leaves unread.
const AMPLE_READS: f64 = 100_000.0;

/// Estimates for a job with a pretrained base.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct TuningPlan {
    /// The expected number of times that a record is sampled, over all training rounds.
    pub passes: f64,
    /// The expected number of sampled records, over all training rounds.
    #[serde(skip)]
    reads: f64,
    /// Memory in bytes that a node with the libtorch trainer compares with its policy's limit; `None` if the
    /// libtorch trainer cannot train the model.
    pub memory_bytes: Option<u64>,
    /// Device memory in bytes that the transformers trainer needs at the precisions `full`, `mixed` and `4bit`.
    pub transformers_memory_bytes: [u64; 3],
    /// Processor seconds of a round at the slowest real node, including its padding. If the lengths of the texts are unknown,
    /// they are assumed to be as long as a round allows.
    pub core_seconds_per_round: f64,
    /// If the lengths of the texts are unknown, the processor seconds for short texts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub core_seconds_with_short_texts: Option<f64>,
    /// The time of training and evaluation at real nodes, in words.
    #[serde(skip)]
    time_at_nodes: String,
    /// The time of training in a simulation, if its tables were read.
    #[serde(skip)]
    simulated_time: Option<String>,
    /// The L2 norm of a round's noise divided by that of the largest possible average gradient; absent in mode `none`.
    pub noise_to_signal: Option<f64>,
    /// The records that would tune a language model as well without noise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worth_without_noise: Option<f64>,
    #[serde(skip)]
    noise_warning: Option<String>,
}

impl TuningPlan {
    /// Computes the estimates. `declared` holds each agency's declared record count, and `tables` the sizes of their
    /// tables, or nothing if these are unknown. Returns `None` unless the job sums
    /// the gradients of a pretrained model.
    pub fn new(
        spec: &JobSpec,
        plan: &Plan,
        declared: &[u64],
        tables: &[TableSize],
    ) -> Option<Self> {
        let time = JobTime::new(spec, plan)
            .filter(|_| !spec.only_evaluates() && spec.training.local.is_none())?;
        let footprint = |precision| Footprint::new((&spec.model, &spec.data), precision, None);
        let full = footprint(Precision::Full)?;
        let footprints = [full, footprint(Precision::Mixed)?, footprint(Precision::FourBit)?];
        let records = spec.training.weighted_records(declared).max(1.0);
        let (rounds, sampling_rate) = (plan.schedule.training, plan.batch / records);
        let node_seconds = |table: &TableSize| time.round_seconds(plan.main(), table);
        let slowest = tables.iter().map(node_seconds).reduce(f64::max);
        let largest = declared.iter().copied().max()?;
        let long = TableSize::upper_bound(largest);
        let needs = Needs::of_largest(spec, plan, declared, tables)?;
        let simulated_time = slowest.map(|_| describe_seconds(time.simulated_seconds(tables)));
        let memory = spec.model.family().memory(&spec.data);
        let memory = plan.memory_bytes(spec, &long, &memory, needs.placement);
        Some(Self {
            passes: sampling_rate * f64::from(rounds),
            reads: sampling_rate * f64::from(rounds) * spec.training.weighted_records(declared),
            memory_bytes: tributary_training::trainers::needs_libtorch_trainer(&spec.model)
                .then_some(memory),
            transformers_memory_bytes: footprints.map(|footprint| footprint.total_bytes()),
            core_seconds_per_round: slowest.unwrap_or_else(|| node_seconds(&long)),
            core_seconds_with_short_texts: time
                .short_texts(largest)
                .filter(|_| slowest.is_none())
                .map(|short| node_seconds(&short)),
            time_at_nodes: format!(
                "{} on one processor core of the largest agency",
                describe_seconds(needs.seconds)
            ),
            simulated_time: simulated_time.map(|time| format!("{time} of processor time")),
            noise_to_signal: plan.noise_to_signal(spec),
            worth_without_noise: plan.worth_without_noise(spec),
            noise_warning: plan.learning_warning(spec),
        })
    }

    /// Returns warnings if the noise is too large or too little of the data is read.
    pub fn warnings(&self) -> Vec<String> {
        let coverage_warning = (self.passes < MIN_PASSES && self.reads < AMPLE_READS).then(|| {
            format!(
                "only about {:.1} % of the texts are read. Raise training.rounds or privacy.sampling_rate to read more",
                100.0 * self.passes
            )
        });
        self.noise_warning.iter().cloned().chain(coverage_warning).collect()
    }

    /// Returns a sentence with the expected time of a simulation, and that of real agencies.
    pub fn time_note(&self) -> Option<String> {
        let (simulated, at_nodes) = (self.simulated_time.as_ref()?, &self.time_at_nodes);
        Some(format!(
            "training is expected to take {simulated} in this simulation; in a real federation, {at_nodes}"
        ))
    }

    /// Returns the fine-tuning section of the plan report.
    pub fn section(&self) -> Section {
        let seconds = self.core_seconds_per_round.ceil();
        let lengths = self
            .core_seconds_with_short_texts
            .map(|short| format!(" with long texts, or {} s with short ones", short.ceil()));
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
                format!("about {seconds} s on one processor core of the largest agency{lengths}"),
            ),
            ("training in a simulation", self.simulated_time.clone().unwrap_or_default()),
            (
                "noise / largest gradient",
                self.noise_to_signal.map(|ratio| format!("{ratio:.2}")).unwrap_or_default(),
            ),
            (
                "worth without noise",
                self.worth_without_noise.map(|worth| format!("about {worth:.0} records")).unwrap_or_default(),
            ),
        ]);
        section.warn(self.warnings())
    }
}
