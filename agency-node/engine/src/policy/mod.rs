//! The agency's policy, which determines the jobs that may run at this node. It denies by default, and without a policy
//! file nothing runs.
//!
//! The aggregator cannot weaken the policy, because the node checks every job that the aggregator offers before it
//! loads data, reserves budget or sends a contribution. A refusal contains only a code from a fixed list and public
//! numbers.

mod approval;
mod checks;
mod error;
mod graphs;
pub mod hours;
pub mod resources;
mod transformers;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use schemars::JsonSchema;
use serde::Deserialize;
use tributary_job::spec::PrivacyMode;
use tributary_job::{Job, Operation};
use tributary_training::trainers::Machine;
use tributary_wire::limits::MAX_TRAINING_JOBS;
use tributary_wire::reasons::stored;
use tributary_wire::session::{RefusalCode, RefusalDetail};

pub use approval::{Approval, Automatic, ROSTER_CORRUPT_FRACTION};
pub use checks::PolicyCheck;
pub use error::{HoursError, PolicyError};
pub use graphs::job_of_base;
pub use hours::Hours;

/// The settings of `policy.toml`, which determine the jobs that this node accepts.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// Datasets that jobs may use.
    pub datasets: Vec<String>,
    /// Privacy modes that may run.
    pub modes: Vec<PrivacyMode>,
    /// Model families that may run: `trees`, `mlp`, `cnn`, `cox`, `decoder`, `encoder` (adapters on a frozen base
    /// model), `encoder-pairs` (like `encoder`, for pairs of texts), `encoder-whole` (an encoder that is trained in
    /// full), `pretrained` (adapters on a pretrained language model), `graph` (custom networks that jobs supply),
    /// `transformers` (the transformers trainer, for the model types in `transformers_model_types`).
    pub model_families: Vec<String>,
    /// The model types that the transformers trainer may load, such as `llama`, `gemma3_text` or `t5`. Each is a value
    /// of `model_type` in a base model's `config.json`. This setting is required if `model_families` lists
    /// `transformers`.
    #[serde(default)]
    pub transformers_model_types: Vec<String>,
    /// Whether a trainer that runs as a separate program must be confined by both Landlock and seccomp. Without them,
    /// the trainer could read this node's keys or reach the network.
    #[serde(default = "default_require_sandbox")]
    pub require_sandbox: bool,
    /// Whether the daemon downloads the pretrained model of a job once that job is approved; false if left out. It asks
    /// only the hub in its own `HF_ENDPOINT`, by default huggingface.co, and checks each file against the job's hash.
    #[serde(default)]
    pub fetch_bases: bool,
    /// The size in MiB beyond which neither `fetch_bases` nor the tensor files of jobs let the node's folder of pretrained
    /// models grow. A job with a larger tensor file is refused.
    #[serde(default = "default_assets_mib")]
    pub max_assets_mib: u64,
    /// This node's trainers, device and precision, on which estimates of memory depend. The node takes them from `node.toml`.
    #[serde(skip)]
    pub machine: Machine,
    /// The limit in MiB of this node's store of prepared records, or `None` if it has no store. The node takes it from `node.toml`.
    #[serde(skip)]
    pub prepared_limit_mib: Option<u64>,
    /// The memory in MiB of this node's machine or container, if it is known. [`Self::within_memory`] sets it.
    #[serde(skip)]
    pub machine_memory_mib: Option<u64>,
    /// Hashes of the networks that may run in the family `graph`; any network if left out. However, a network that is
    /// not listed here can never run in privacy mode `none` or be approved by `approval.auto`.
    #[serde(default)]
    pub graphs: Option<Vec<String>>,
    /// Permitted kinds of release (aggregated results that leave this node): `statistics`, `training`, `evaluation`,
    /// `query` (answers to queries), `fairness` (counts by group), and `direction` and `attribution` (estimates of
    /// which agency's data widened a gap between groups). A round that only counts the rows that a job uses or leaves out
    /// belongs to that job's other operations, and does not count towards `max_rounds`.
    pub operations: Vec<Operation>,
    /// Maximum epsilon of one job.
    pub max_epsilon_per_job: f64,
    /// Maximum total epsilon that jobs may spend from a dataset's budget in any 365 days.
    pub max_epsilon_per_year: f64,
    /// Maximum delta of one job.
    pub max_delta: f64,
    /// With a value of 15 or more, a job that holds out records must have `data.secret_split`. The setting has no other effect,
    /// because a node runs only jobs of its own manifest version.
    #[serde(default)]
    pub min_manifest_version: Option<u32>,
    /// Minimum number of agencies in a sum that the aggregator can unmask.
    pub min_survivors: u16,
    /// Minimum number of colluding agencies that a job's noise must tolerate.
    pub min_colluders: u16,
    /// Minimum number of colluding agencies that a job must tolerate, as a fraction of the agencies in its roster; 0.1
    /// if left out. It applies in addition to `min_colluders`, which alone is too weak for a large roster.
    #[serde(default = "default_corrupt_fraction")]
    pub min_corrupt_fraction: f64,
    /// Maximum number of rounds in one job.
    pub max_rounds: u32,
    /// Maximum number of model parameters, which limits this node's memory use and computing time.
    #[serde(default = "default_max_parameters")]
    pub max_parameters: u64,
    /// Maximum number of local training epochs between two rounds. With SCAFFOLD, one epoch processes as many records
    /// as the job's agencies have on average. Stated local steps count as the epochs that they begin over this node's declared records.
    #[serde(default = "default_max_local_epochs")]
    pub max_local_epochs: u32,
    /// Maximum number of sums in one query.
    #[serde(default = "default_max_cells")]
    pub max_cells: u32,
    /// Whether a statistical analysis may run without noise (`--epsilon none`). For such an analysis, `modes` must also
    /// list `none`. A researcher who compares exact results can learn the values of single records.
    #[serde(default)]
    pub exact_analyses: bool,
    /// Whether a regression may have a term or a stratum for each agency. The result of such a regression names this agency and
    /// shows its level of the outcome variable, adjusted for the other terms.
    #[serde(default)]
    pub agency_effects: bool,
    /// The person identifier column of each dataset. A job whose privacy unit is a person must use this column as its
    /// person column, because a column with nearly unique values would make every record count as a separate person.
    #[serde(default)]
    pub person_columns: BTreeMap<String, String>,
    /// Maximum number of concurrent training jobs, from 1 to 16. The node computes for one job at a time, but every job
    /// keeps its records and model in memory.
    #[serde(default = "default_training_jobs")]
    pub max_training_jobs: u32,
    /// Maximum estimated memory in MiB for all training jobs together. A query does not count towards that total, and
    /// may use the same amount in addition. The node lowers this limit to four fifths of its machine's or container's memory.
    #[serde(default = "default_memory_mib")]
    pub max_memory_mib: u64,
    /// Maximum estimated disk space in MiB for the states of all training jobs together.
    #[serde(default = "default_disk_mib")]
    pub max_disk_mib: u64,
    /// Maximum number of threads for training, masking and hashing, overriding a higher number in `node.toml`; no
    /// additional limit if left out.
    #[serde(default)]
    pub max_threads: Option<NonZeroUsize>,
    /// Time windows in which rounds may run; any time if left out.
    #[serde(default)]
    pub hours: Vec<Hours>,
    /// How the other agencies' signing keys are verified; `pinned` if left out.
    #[serde(default)]
    pub roster: RosterTrust,
    /// How the terms of use on a dataset card apply to a job without a study; `enforce` if left out. This setting has
    /// no effect on a dataset whose card has the `permission` `NRES` (no restriction) or `GRU` (general research use)
    /// and no `modifiers`.
    #[serde(default)]
    pub terms: TermsRule,
    /// Whether the catalogue shows this policy's limits and the limit of each dataset's privacy budget, so that
    /// researchers can keep their jobs within them; false if left out.
    #[serde(default)]
    pub publish_limits: bool,
    /// Whether the catalogue also shows how much of each budget is left; false if left out. Enabling it requires
    /// `publish_limits = true`.
    #[serde(default)]
    pub publish_budget: bool,
    /// The approvals that a job needs. If left out, each job needs the approval of one data steward.
    #[serde(default)]
    pub approval: Approval,
}

/// How the other agencies' signing keys are verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RosterTrust {
    /// Every key in a roster must already be pinned for its agency.
    #[default]
    Pinned,
    /// An agency's key is pinned from the first job that names the agency. A later job that lists a different key for
    /// that agency is refused.
    FirstUse,
    /// Trust the keys that the aggregator lists, unless they conflict with a pinned key.
    Aggregator,
}

/// How a dataset's terms of use apply to a job without a study.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TermsRule {
    /// A data steward must approve the job individually, even if `approval` would not require it.
    #[default]
    Enforce,
    /// The terms are advisory, and only the `approval` section determines whether the job needs an approval.
    Advise,
}

impl RosterTrust {
    /// Returns the name used in the policy file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pinned => "pinned",
            Self::FirstUse => "first-use",
            Self::Aggregator => "aggregator",
        }
    }
}

fn default_require_sandbox() -> bool {
    true
}

fn default_max_local_epochs() -> u32 {
    20
}

fn default_max_cells() -> u32 {
    100_000
}

fn default_training_jobs() -> u32 {
    2
}

fn default_memory_mib() -> u64 {
    tributary_job::plan::memory::DEFAULT_MAX_MEMORY_MIB
}

fn default_disk_mib() -> u64 {
    4096
}

fn default_assets_mib() -> u64 {
    65_536
}

fn default_corrupt_fraction() -> f64 {
    0.1
}

fn default_max_parameters() -> u64 {
    100_000_000
}

/// This node's refusal of an offered job, in the form that is sent to the aggregator. It contains only public values.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {text}")]
pub struct Refusal {
    /// The category of the refusal.
    pub code: RefusalCode,
    /// The special case of that code, if any.
    pub detail: Option<RefusalDetail>,
    /// An explanation that contains only public values.
    pub text: String,
}

impl Refusal {
    /// Creates a refusal without a detail.
    pub fn new(code: RefusalCode, text: impl Into<String>) -> Self {
        Self { code, detail: None, text: text.into() }
    }

    /// Creates a refusal for a special case, with the fixed text by which a stored log identifies that case.
    pub fn with_detail(code: RefusalCode, detail: RefusalDetail) -> Self {
        Self { code, detail: Some(detail), text: stored::detail_text(detail).to_owned() }
    }
}

/// Returns the part of a machine's memory that the estimates of jobs may add up to.
fn share_for_jobs(machine_memory_mib: u64) -> u64 {
    machine_memory_mib / 5 * 4
}

impl Policy {
    /// Returns the configured number of threads, limited by the policy.
    pub fn threads(&self, configured: NonZeroUsize) -> NonZeroUsize {
        self.max_threads.map_or(configured, |max| configured.min(max))
    }

    /// Returns the policy for a machine or container with this much memory. A fifth of it is left for
    /// [`Self::extra_thread_bytes`].
    #[must_use]
    pub fn within_memory(self, machine_memory_mib: Option<u64>) -> Self {
        let available = machine_memory_mib.map_or(u64::MAX, share_for_jobs);
        Self { max_memory_mib: self.max_memory_mib.min(available), machine_memory_mib, ..self }
    }

    /// Says that the machine's memory limits the jobs, if it does and the policy file does not.
    pub fn describe_machine_limit(&self) -> Option<String> {
        let machine = self.machine_memory_mib?;
        (share_for_jobs(machine) == self.max_memory_mib).then(|| {
            format!(
                "this machine or container has {machine} MiB of memory, so jobs may use at most {} MiB, whatever \
                 max_memory_mib says",
                self.max_memory_mib
            )
        })
    }

    /// Returns the memory in bytes that additional training threads may use for their partial gradient sums, on top of
    /// the estimate of [`resources::memory_mib`]. It is a quarter of the memory limit.
    pub fn extra_thread_bytes(&self) -> u64 {
        (self.max_memory_mib << 20) / 4
    }

    /// Returns whether some allowed model family can build on a pretrained model.
    pub fn allows_bases(&self) -> bool {
        let takes_base = |family: &String| {
            family.starts_with("encoder")
                || ["pretrained", "transformers", "graph"].contains(&&**family)
        };
        self.model_families.iter().any(takes_base)
    }

    /// Parses and validates a policy file.
    ///
    /// # Errors
    /// Returns the syntax errors or the first invalid setting.
    pub fn parse(text: &str) -> Result<Self, PolicyError> {
        let policy: Self = tributary_settings::parse(text)?;
        let positive = |v: f64| v.is_finite() && v > 0.0;
        if !positive(policy.max_epsilon_per_job) {
            return Err(PolicyError::NotPositive("max_epsilon_per_job"));
        }
        if !positive(policy.max_epsilon_per_year) {
            return Err(PolicyError::NotPositive("max_epsilon_per_year"));
        }
        if !(positive(policy.max_delta) && policy.max_delta < 0.01) {
            return Err(PolicyError::Delta);
        }
        if !(0.0..1.0).contains(&policy.min_corrupt_fraction) {
            return Err(PolicyError::CorruptFraction);
        }
        if policy.modes.contains(&PrivacyMode::Central) {
            return Err(PolicyError::CentralMode);
        }
        if policy.min_survivors < 3 {
            return Err(PolicyError::TooFewSurvivors);
        }
        if !(1..=MAX_TRAINING_JOBS).contains(&policy.max_training_jobs) {
            return Err(PolicyError::TrainingJobs);
        }
        if policy.publish_budget && !policy.publish_limits {
            return Err(PolicyError::BudgetWithoutLimits);
        }
        policy.check_graphs()?;
        policy.check_model_types()?;
        policy.approval.check(&policy.datasets)?;
        Ok(policy)
    }

    /// Returns warnings for the node's administrator about settings that leave jobs waiting indefinitely, trust the
    /// aggregator's roster, or let jobs run without approval.
    pub fn warnings(&self) -> Vec<&'static str> {
        let mut warnings = Vec::new();
        if self.roster == RosterTrust::Aggregator {
            warnings.push(
                "roster = \"aggregator\": the aggregator is trusted to list the other agencies' keys",
            );
        }
        let approval = &self.approval;
        if approval.required && approval.stewards.is_empty() && approval.auto.is_none() {
            warnings.push(
                "approval is required and no data steward is named: every job will wait. Name one \
                 under approval.stewards",
            );
        }
        if approval.required && approval.has_too_few_stewards() {
            warnings.push(
                "approval.people exceeds the number of data stewards of a dataset: its jobs will wait indefinitely. \
                 Name more under approval.stewards",
            );
        }
        if !approval.required {
            warnings.push("approval.required = false: jobs run without approval");
        }
        warnings
    }

    /// Checks the two kinds of analysis that the policy must allow explicitly: those without noise, and those with a
    /// term for each agency.
    fn check_analysis(&self, job: &Job) -> Result<(), Refusal> {
        let Some(analysis) = job.spec().analysis() else { return Ok(()) };
        if !job.spec().privacy.mode.is_private() && !self.exact_analyses {
            let text =
                "the job is an analysis without noise, and the policy does not set exact_analyses";
            return Err(Refusal::new(RefusalCode::PolicyMode, text));
        }
        if analysis.method().singles_out_agencies() && !self.agency_effects {
            let text = "the regression has a term for each agency, and the policy does not set agency_effects";
            return Err(Refusal::new(RefusalCode::PolicyOperation, text));
        }
        Ok(())
    }

    /// Checks that the policy allows a job's model family, custom network and model type.
    ///
    /// # Errors
    /// Returns a refusal for the first rule that the job violates.
    pub fn check_model(&self, job: &Job) -> Result<(), Refusal> {
        let models = [&job.spec().model].into_iter().chain(job.spec().separate_compared_model());
        let is_denied = |family: &&str| !self.model_families.iter().any(|f| f == family);
        if job.spec().query.is_none()
            && let Some(family) = models.map(|model| model.policy_name()).find(is_denied)
        {
            return Err(Refusal::new(
                RefusalCode::PolicyOperation,
                format!("model family {family} is not in model_families"),
            ));
        }
        self.check_network(job)?;
        self.check_model_type(job)
    }

    /// Checks a job against the limits on model parameters, rounds, local epochs, query sums, memory and disk space,
    /// at a node with `declared_records` records.
    ///
    /// # Errors
    /// Returns a refusal for the first limit that the job exceeds.
    pub fn check_size(&self, job: &Job, declared_records: u64) -> Result<(), Refusal> {
        let (spec, plan) = (job.spec(), job.plan());
        let refuse = |text: String| Err(Refusal::new(RefusalCode::PolicyOperation, text));
        let parameters = plan.full_layout().total() as u64;
        if parameters > self.max_parameters {
            let text = format!(
                "the model has {parameters} parameters; the policy allows at most {}",
                self.max_parameters
            );
            return refuse(text);
        }
        if plan.rounds_to_permit() > self.max_rounds {
            let text = format!(
                "the job has {} rounds; the policy allows at most {}",
                plan.rounds_to_permit(),
                self.max_rounds
            );
            return refuse(text);
        }
        let epochs = spec.training.local.map_or(0, |local| local.passes_over(declared_records));
        if epochs > self.max_local_epochs {
            let text = format!(
                "the job has {epochs} local epochs; the policy allows at most {}",
                self.max_local_epochs
            );
            return refuse(text);
        }
        let sums = plan.query_sums(spec);
        if sums > self.max_cells {
            return refuse(format!(
                "the query has {sums} sums; the policy allows at most {}",
                self.max_cells
            ));
        }
        let memory = resources::memory_mib(job, declared_records, self);
        if memory > self.max_memory_mib {
            let limit = self
                .describe_machine_limit()
                .unwrap_or_else(|| format!("the policy allows at most {}", self.max_memory_mib));
            return refuse(format!("the job needs {memory} MiB of memory; {limit}"));
        }
        let disk = resources::disk_mib(job);
        if disk > self.max_disk_mib {
            return refuse(format!(
                "the job needs {disk} MiB of disk; the policy allows at most {}",
                self.max_disk_mib
            ));
        }
        Ok(())
    }
}

/// The example policy file that `tributary node policy example` prints.
pub const EXAMPLE: &str = include_str!("../../../../deploy/config/policy.toml");

#[cfg(test)]
mod tests;
