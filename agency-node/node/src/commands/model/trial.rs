//! `tributary node model try`: runs a job's model on synthetic records with this node's trainer, device and precision.
//!
//! It reads no dataset, so nothing that it prints depends on a record.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, ensure};
use tributary_job::plan::{JobTime, TableSize};
use tributary_job::{Job, JobSpec};
use tributary_messages::warning;
use tributary_render::{Section, format_sections};
use tributary_training::compute::{Device, Precision};
use tributary_training::remote::{ProcessPool, Usage};
use tributary_training::trainers::text_head::{CacheScope, TextHead};
use tributary_training::{Trainer, trainers};

use crate::commands::DataDirArg;
use crate::commands::support::context::CommandContext;
use crate::engine::MakeTrainerError;
use crate::policy::{Policy, resources};
use crate::trainers::{Trainers, describe_runtime};
use crate::trial::speed::store_seconds_per_row;
use crate::trial::{WorstCase, time_gradients};

/// Maximum relative L2 difference from the CPU's gradient: for full precision, for bfloat16, and for a base model
/// quantised to 4 bits, which is a slightly different model.
const TOLERANCES: [f64; 3] = [1e-2, 0.25, 1.0];

/// Options of `model try`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Number of synthetic records to time. For a language model, each has the job's full context length. By default
    /// the number depends on the model's speed.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=4096))]
    records: Option<u16>,
    /// Do not compare a gradient with the one that the CPU computes. That comparison loads the base model a second time
    /// in 32-bit floats.
    #[arg(long)]
    no_compare: bool,
    #[command(flatten)]
    device: tributary_arguments::DeviceOption,
}

/// The results of a trial with one configuration.
struct Measurement {
    /// A description of the trainer and of the device on which it runs.
    runtime: String,
    loading_seconds: f64,
    seconds_per_record: f64,
    /// The peak memory of each trainer process.
    usage: Vec<Usage>,
    /// The clipped gradient of the first record.
    gradient: Vec<f64>,
}

pub(super) async fn run(dir: &DataDirArg, job: &str, options: &Options) -> anyhow::Result<()> {
    let directory = dir.open()?;
    let context = CommandContext::open(dir).await?;
    let job = context.parse_job(&context.request(job).await?)?;
    let spec = job.spec();
    ensure!(
        spec.query.is_none() && spec.model.family().forest().is_none(),
        "job {} does not train a neural network, so no trial is possible",
        spec.name
    );
    let policy = &context.policy;
    let trainers = directory
        .trainers(&context.config, context.config.trainer, policy)
        .with_device(options.device);
    let policy = &Policy { machine: trainers.machine(), ..policy.clone() };
    tokio::task::block_in_place(|| {
        report(&job, &context.config.agency, (&trainers, policy), options)
    })
}

fn report(
    job: &Job,
    agency: &str,
    (trainers, policy): (&Trainers, &Policy),
    options: &Options,
) -> anyhow::Result<()> {
    let declared_records = job.declared_by(agency);
    // Apply the policy even to a trial: a model that the policy refuses might use up the memory that a running daemon
    // needs, or run code that the policy does not allow.
    policy
        .check_model(job)
        .and_then(|()| policy.check_size(job, declared_records))
        .context("the policy refuses this job's model")?;
    let case = WorstCase::new(job, declared_records, policy);
    let mut outcome = measure(job, trainers, policy, Some((&case, options)));
    if let Err(error) = &outcome
        && matches!(error.downcast_ref::<MakeTrainerError>(), Some(MakeTrainerError::Trial(_)))
        && let Some(single) = trainers.without_batches(job, policy)
    {
        warning!("trial_batch", "trying one record at a time, because {error}").emit();
        outcome = measure(job, &single, policy, Some((&case, options)));
    }
    let measurement = outcome?;
    let (spec, operation) = (job.spec(), job.plan().main());
    let table = TableSize::upper_bound(declared_records);
    if let Err(error) =
        store_seconds_per_row(&trainers.data_dir, job, measurement.seconds_per_record)
    {
        warning!(
            "trial_not_stored",
            "the measured speed cannot be stored for `tributary node study show`: {error}"
        )
        .emit();
    }
    let rows = operation.computed_rows(spec, &table);
    let placement = resources::placement(job, declared_records, policy);
    let time = JobTime::new(spec, job.plan()).context("the job is a query")?;
    let seconds = time
        .at_node(placement, Some(measurement.seconds_per_record))
        .round_seconds(operation, &table);
    let gib = |bytes: u64| format!("{:.2} GiB", bytes as f64 / f64::from(1 << 30));
    let host_bytes: u64 = measurement.usage.iter().map(|usage| usage.host_bytes).sum();
    let gpu_bytes = measurement.usage.iter().filter_map(|usage| usage.gpu_bytes).max();
    let estimated_bytes = resources::memory_mib(job, declared_records, policy) << 20;
    let facts = [
        ("trainer", measurement.runtime.clone()),
        ("loading the model", format!("{:.1} s", measurement.loading_seconds)),
        (
            "peak memory of the trainer",
            if host_bytes > 0 { gib(host_bytes) } else { String::new() },
        ),
        ("peak GPU memory of any one trainer process", gpu_bytes.map(gib).unwrap_or_default()),
        ("memory estimate that the policy checks", gib(estimated_bytes)),
        ("seconds per record", format!("{:.3}", measurement.seconds_per_record)),
        ("estimated seconds per round", format!("{seconds:.1}, for {rows} records of full length")),
    ];
    let refusal = policy
        .check(job, agency)
        .err()
        .map(|refusal| format!("the policy refuses this job: {refusal}"));
    let title = format!("Trial of {} on synthetic records", job.manifest().identifier());
    print!("{}", format_sections(&[Section::new(title).facts(facts).warn(refusal)]));
    compare_with_cpu(job, (trainers, policy), &measurement.gradient, options)
}

/// Compares a gradient with that of the CPU in full precision.
fn compare_with_cpu(
    job: &Job,
    (trainers, policy): (&Trainers, &Policy),
    gradient: &[f64],
    options: &Options,
) -> anyhow::Result<()> {
    let mut reference = Trainers { processes: Some(NonZeroUsize::MIN), ..trainers.clone() };
    let configured = trainers.program.compute;
    let compute = &mut reference.program.compute;
    (compute.device, compute.precision, compute.threads) =
        (Device::Cpu, Precision::Full, NonZeroUsize::MIN);
    let cpu_policy = Policy { machine: reference.machine(), ..policy.clone() };
    let needed_mib = resources::memory_mib(job, 0, &cpu_policy);
    let model = (&job.spec().model, &job.spec().data);
    let device = trainers.machine().compute_for(model, Some(policy.allowed_model_types())).device;
    let is_reference_config = device == Device::Cpu && configured.precision == Precision::Full;
    if options.no_compare {
        return Ok(());
    }
    if needed_mib > policy.max_memory_mib && !is_reference_config {
        println!(
            "\nNot compared with the CPU: that needs {needed_mib} MiB of main memory, and the policy's max_memory_mib is {}.",
            policy.max_memory_mib
        );
        return Ok(());
    }
    let expected = measure(job, &reference, policy, None).context("on the CPU")?.gradient;
    let sum_of_squares = |values: &mut dyn Iterator<Item = f64>| values.map(|v| v * v).sum::<f64>();
    let squared_distance = sum_of_squares(&mut gradient.iter().zip(&expected).map(|(a, b)| a - b));
    let relative_error = (squared_distance / sum_of_squares(&mut expected.iter().copied())).sqrt();
    println!(
        "\n\
         A record's gradient differs by {relative_error:.1e} (relative L2 norm) from the gradient computed on one CPU \
         thread in full precision."
    );
    let tolerance = match configured.precision {
        Precision::Full => TOLERANCES[0],
        Precision::Mixed => TOLERANCES[1],
        Precision::FourBit => TOLERANCES[2],
    };
    ensure!(
        relative_error <= tolerance,
        "the gradient's difference from the CPU is more than the {tolerance} expected at this precision: try \
         `precision = \"full\"` or `device = \"cpu\"` in node.toml"
    );
    Ok(())
}

/// Loads the model as the daemon would, runs the daemon's `trial` if there is one, and computes the gradient of one record.
fn measure(
    job: &Job,
    trainers: &Trainers,
    policy: &Policy,
    trial: Option<(&WorstCase, &Options)>,
) -> anyhow::Result<Measurement> {
    let JobSpec { model, data, .. } = job.spec();
    let hint = || format!("`tributary node model fetch {}` downloads the base model", job.hash());
    let assets = trainers.assets_for(model, data).with_context(hint)?;
    let (allowed, load_start) = (policy.allowed_model_types(), Instant::now());
    let compute = |trainer: &mut dyn Trainer| {
        if model.text_features().is_none() {
            return compute_gradients(job, trainer, trial, load_start);
        }
        let mut head = TextHead::open(trainer, (model, data), &assets, CacheScope::Trainer)
            .map_err(anyhow::Error::msg)?;
        compute_gradients(job, &mut head, trial, load_start)
    };
    if trainers.machine().uses_transformers((model, data), Some(allowed)) {
        let opened = trainers.open_transformers((model, data), &assets, allowed);
        let (mut trainer, trainer_status) = opened.map_err(anyhow::Error::msg)?;
        let mut measurement = compute(&mut trainer)?;
        measurement.runtime = format!("transformers {}", describe_runtime(&trainer_status));
        measurement.usage =
            trainer.trainers_mut().map(|part| part.usage()).collect::<Result<_, _>>()?;
        return Ok(measurement);
    }
    let process = Arc::new(ProcessPool::new(trainers.program.clone()));
    let created = trainers::make_trainer(
        trainers.kind,
        (model, data),
        &trainers.machine().compute_for((model, data), Some(allowed)),
        &assets,
        || process.clone(),
    );
    let mut trainer = created.map_err(anyhow::Error::msg)?;
    let mut measurement = compute(trainer.as_mut())?;
    if process.id().is_some() {
        measurement.runtime = format!(
            "libtorch {}",
            describe_runtime(&process.ensure_running().map_err(anyhow::Error::msg)?)
        );
    }
    let host_bytes = peak_resident_bytes(process.id().unwrap_or_else(std::process::id));
    measurement.usage = vec![Usage { host_bytes: host_bytes.unwrap_or(0), gpu_bytes: None }];
    Ok(measurement)
}

fn compute_gradients(
    job: &Job,
    trainer: &mut dyn Trainer,
    trial: Option<(&WorstCase, &Options)>,
    load_start: Instant,
) -> anyhow::Result<Measurement> {
    let loading_seconds = load_start.elapsed().as_secs_f64();
    let seconds_per_record = match trial {
        Some((case, options)) => case.impose(trainer, options.records.map(usize::from))?,
        None => 0.0,
    };
    let (first, _) = time_gradients(job, trainer, 1)?;
    ensure!(
        first.non_finite == 0,
        "the gradient of a synthetic record is not finite with these settings"
    );
    let runtime = "built in, on the CPU".to_owned();
    Ok(Measurement {
        runtime,
        loading_seconds,
        seconds_per_record,
        usage: Vec::new(),
        gradient: first.sum,
    })
}

/// Returns a process's peak resident memory (`VmHWM`), on Linux.
fn peak_resident_bytes(process: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok().map(|kib| kib << 10)
}
