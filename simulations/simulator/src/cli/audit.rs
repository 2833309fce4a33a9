//! The options and the help of `tributary privacy audit`.

use std::path::PathBuf;

use clap::Args;
use tributary_arguments::{DeviceOption, Output};

use tributary_audit::Mutant;
use tributary_federation::trainers::TrainerKind;

/// Examples for the help.
pub const EXAMPLES: &str = "Examples:
  tributary privacy audit                                 the built-in job, about a minute
  tributary privacy audit --job job.toml --out audit.json
  tributary privacy audit --job job.toml --compact 4      the same job in compact encoding
  tributary privacy audit --quick --mutant half-sigma     see it fail (exit code 3)

It is a black-box audit: it runs the node's own code on synthetic records, and compares the output
with what the job's privacy accounting assumes. It detects noise that is missing, weak, reused or
equal at all nodes, gradients that are not clipped, means in place of sums, sampling that is not
Poisson, biased rounding, and noise with the wrong distribution. A pass is not proof: it does not
detect leaks with a probability below about one in the number of repetitions, faults that its
records do not trigger, timing leaks, or bad randomness of the operating system. More in
docs/reference/privacy-audit.md.";

/// Arguments of `audit`.
#[derive(Debug, Args)]
pub struct AuditArgs {
    /// The job whose privacy mechanism is audited [default: a small job that is built in].
    #[arg(long, value_name = "JOB.toml", conflicts_with = "scenario")]
    pub job: Option<PathBuf>,
    /// A scenario whose job is audited, using the record counts of its tables.
    #[arg(long, value_name = "SCENARIO.toml")]
    pub scenario: Option<PathBuf>,
    /// Declared (public) record count of each agency, in the order of the job's `agencies` [default: 10,000 each].
    #[arg(long, value_name = "N1,N2,..", value_delimiter = ',', requires = "job")]
    pub declared: Vec<u64>,
    /// Audit the job in compact encoding, with this `privacy.compact.resolution` [4 if no value is given]. A job that has
    /// compact encoding by default needs no option. Without this option or --mutant, the built-in job is audited in both
    /// wide and compact encoding.
    #[arg(long, value_name = "RESOLUTION", num_args = 0..=1, default_missing_value = "4")]
    pub compact: Option<f64>,
    /// Run a fifth of the default number of repetitions.
    #[arg(long, conflicts_with = "thorough")]
    pub quick: bool,
    /// Run ten times the default number of repetitions.
    #[arg(long)]
    pub thorough: bool,
    /// Seed of every random choice; the same seed gives the same report.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// The trainer that computes gradients.
    #[arg(long, value_enum, default_value = "reference")]
    pub trainer: TrainerKind,
    #[command(flatten)]
    pub device: DeviceOption,
    /// Audit a deliberately broken pipeline instead of the real one, to see what a failure looks like. If the chosen
    /// fault is in the compact encoding, that encoding is enabled automatically.
    #[arg(long, value_enum, value_name = "NAME")]
    pub mutant: Option<Mutant>,
    /// The job's privacy statement. If the audit passes, a copy with the measured lower bound on epsilon is written
    /// beside it as FILE-audited.json.
    #[arg(long, value_name = "FILE.json", conflicts_with = "mutant")]
    pub statement: Option<PathBuf>,
    #[command(flatten)]
    pub output: Output,
    /// Write the report as JSON to this file.
    #[arg(long, value_name = "FILE.json")]
    pub out: Option<PathBuf>,
}
