//! Runs the transformers trainer as a real, sandboxed process, and checks it against the libtorch trainer, PEFT and the
//! conformance suite.
//!
//! Needs a Python with torch, transformers, peft and bitsandbytes: see `hugging_face.rs`.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::num::NonZeroUsize;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde_json::{Value, json};
use tributary_data::{Assets, PADDING, input_only_token};
use tributary_job::family::transformers::{Architecture, PinnedBase, Pixels, Task};
use tributary_job::family::{ImageShape, LoraSpec, LoraTarget, ModelSpec, Transformers};
use tributary_job::plan::Footprint;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, LabelValues, TextSpec, TokenizerSpec};
use tributary_job::{JobSpec, Normalisation, ParameterLayout};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_model_files::hugging_face::write_config;
use tributary_training::compute::Precision;
use tributary_training::remote::{
    AdapterRequest, BaseConfig, Library, Network, ProcessPool, Program, RemoteTrainer,
};
use tributary_training::trainers::transformers;
use tributary_training::{Batch, ClippedSum, Compute, Rows, Trainer, TrainerError};

use crate::hugging_face::python;
use crate::pretrained::{TOKENS, files_in, pretrained_model, run_pretrained_script};

const CONTEXT: usize = 20;

/// Everything that the stored test models depend on.
const MODEL_SOURCES: [&str; 5] = [
    env!("CARGO_MANIFEST_DIR"),
    include_str!("pretrained.py"),
    include_str!("second_trainer.py"),
    include_str!("../../../python/src/tributary/transformers_trainer/architecture.py"),
    include_str!("../../../tests/python/requirements/torch.txt"),
];

/// An edit that makes the request for opening a model invalid.
type Change<'a> = &'a dyn Fn(&mut AdapterRequest);

/// The small test models that `pretrained.py` and `second_trainer.py` create, with their architectures. `folder` also
/// holds a script that launches the trainer.
struct Fixture {
    python: PathBuf,
    folder: PathBuf,
    architectures: Value,
}

fn python_package_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../python/src").canonicalize().unwrap()
}

fn run_script(python: &Path, action: &str, folder: &Path) -> Value {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/second_trainer.py");
    let mut command = Command::new(python);
    let output = command
        .arg(script)
        .arg(action)
        .arg(folder)
        .env("PYTHONPATH", python_package_dir())
        .output()
        .unwrap();
    assert!(output.status.success(), "{action}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn fixture() -> Option<&'static Fixture> {
    static FIXTURE: OnceLock<Option<Fixture>> = OnceLock::new();
    let make = || {
        let python = python()?;
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("second-trainer");
        // Each slow test has a process of its own. The first one makes the models for all.
        let lock = std::fs::File::create(folder.with_extension("lock")).unwrap();
        lock.lock().unwrap();
        let mut sources = DefaultHasher::new();
        MODEL_SOURCES.hash(&mut sources);
        let record = folder.join(format!("architectures-{:x}.json", sources.finish()));
        if !record.exists() {
            std::fs::write(&record, make_models(&python, &folder).to_string()).unwrap();
        }
        let architectures = serde_json::from_slice(&std::fs::read(record).unwrap()).unwrap();
        Some(Fixture { python, folder, architectures })
    };
    FIXTURE.get_or_init(make).as_ref()
}

/// Replaces `folder` with the models and the trainer's launcher, and returns the models' architectures.
fn make_models(python: &Path, folder: &Path) -> Value {
    let _ = std::fs::remove_dir_all(folder);
    std::fs::create_dir_all(folder).unwrap();
    let launcher = format!(
        "#!/bin/sh\nPYTHONPATH='{}' exec '{}' -m tributary.transformers_trainer \"$@\"\n",
        python_package_dir().display(),
        python.display()
    );
    std::fs::write(folder.join("trainer"), launcher).unwrap();
    std::fs::set_permissions(folder.join("trainer"), PermissionsExt::from_mode(0o755)).unwrap();
    run_pretrained_script(python, "make", folder);
    run_script(python, "make", folder)
}

impl Fixture {
    fn program(&self, compute: Compute) -> Program {
        Program {
            library: Library::Transformers { gpu: 0 },
            path: Some(self.folder.join("trainer")),
            compute,
            assets: Some(self.folder.clone()),
            secrets: Vec::new(),
            timeout: Duration::from_secs(300),
        }
    }

    fn process(&self, compute: Compute) -> Arc<ProcessPool> {
        Arc::new(ProcessPool::new(self.program(compute)))
    }

    fn network(
        &self,
        name: &str,
        (model, data): &(ModelSpec, DataSpec),
        compute: &Compute,
    ) -> Network {
        transformers::network((model, data), compute, &Assets::new(self.folder.join(name)), None)
            .unwrap()
    }

    /// A job on one of the models of `second_trainer.py`.
    fn job(&self, name: &str, layers: Option<u32>) -> (ModelSpec, DataSpec) {
        let architecture: Architecture =
            serde_json::from_value(self.architectures[name].clone()).unwrap();
        let (task, base) = (architecture.task, self.folder.join(name));
        let image = (task == Task::ImageClassification).then_some(ImageShape {
            height: 8,
            width: 8,
            channels: 3,
        });
        let pixels =
            image.map(|_| Pixels { height: 8, width: 8, mean: vec![0.5; 3], std: vec![0.25; 3] });
        let files = files_in(&base);
        let model = ModelSpec::Transformers(Box::new(Transformers {
            base: base.to_str().unwrap().to_owned(),
            lora: LoraSpec { rank: 3, alpha: 6.0, targets: LoraTarget::ALL.to_vec(), layers },
            image,
            embedding_norm: None,
            pooling: tributary_job::family::Pooling::Mean,
            normalise: false,
            text_features: None,
            resolved: PinnedBase {
                revision: None,
                licence: None,
                companions: Vec::new(),
                files,
                architecture,
                alphabet: None,
                pixels,
            },
        }));
        let data = data(task);
        model.validate().and(model.family().validate_for(&data)).unwrap();
        (model, data)
    }

    /// A job on one of the decoders that the libtorch trainer also supports.
    fn decoder_job(&self, name: &str) -> (ModelSpec, DataSpec) {
        (
            ModelSpec::Pretrained(pretrained_model(&self.folder.join(name), &LoraTarget::ALL)),
            data(Task::Causal),
        )
    }
}

fn data(task: Task) -> DataSpec {
    let values = LabelValues::Classes(["a", "b", "c"].map(String::from).into());
    let label = if task.has_head() {
        LabelSpec { values, ..LabelSpec::binary("y", "1", "0") }
    } else {
        LabelSpec::next_token()
    };
    if task == Task::ImageClassification {
        return DataSpec::new(
            label,
            vec![FeatureSpec::Block { prefix: "p".into(), count: 192, min: 0.0, max: 1.0 }],
        );
    }
    let text = TextSpec {
        column: "t".into(),
        context: CONTEXT as u32,
        tokenizer: TokenizerSpec::File { sha256: "0".repeat(64), vocabulary: TOKENS as u32 },
        masked: false,
        prompt: (!task.has_head()).then(|| "{q}".into()),
        end: None,
        pair: None,
        conversation: None,
        tokenization: None,
        omit_first_separator: false,
        prefers_answer: false,
        prefix: None,
        pair_prefix: None,
    };
    DataSpec { text: Some(text), ..DataSpec::new(label, Vec::new()) }
}

/// Six records of different lengths with their labels.
fn records(data: &DataSpec) -> (Vec<Vec<f32>>, Vec<f32>) {
    let width = data.input_width();
    let row = |row_index: usize| {
        let value = |position: usize| {
            let token = (3 + (position * 7 + row_index * 11) % (TOKENS - 4)) as u32;
            match data.text {
                None => token as f32 / TOKENS as f32,
                Some(_) if position >= width - 2 * row_index => PADDING,
                Some(_) if !data.has_label() && position <= row_index => input_only_token(token),
                Some(_) => token as f32,
            }
        };
        (0..width).map(value).collect()
    };
    ((0..6).map(row).collect(), (0..6).map(|row_index| (row_index % 3) as f32).collect())
}

fn layout((model, data): &(ModelSpec, DataSpec)) -> ParameterLayout {
    ParameterLayout::from_model(model, data.input_width(), data.output_width())
}

/// Returns the job's initial parameters, shifted so that the adapters are nonzero.
fn parameters(job: &(ModelSpec, DataSpec)) -> Vec<f32> {
    shifted(&layout(job).initial_parameters(1))
}

/// Returns the clipped gradient sum of [`records`], grouped into privacy units of one, two and three records.
fn clipped_sum(trainer: &mut dyn Trainer, job: &(ModelSpec, DataSpec), clip_norm: f64) -> Vec<f64> {
    let (rows, labels) = records(&job.1);
    let values = rows.concat();
    let rows = Rows::new(&values, job.1.input_width()).unwrap();
    let batch = Batch::with_units(rows, &labels, &[1, 2, 3]).unwrap();
    trainer.clipped_gradient_sum(&parameters(job), &batch, clip_norm).unwrap().sum
}

fn relative_error(found: &[f64], expected: &[f64]) -> f64 {
    let squares: f64 = found.iter().zip(expected).map(|(a, b)| (a - b).powi(2)).sum();
    (squares / expected.iter().map(|value| value * value).sum::<f64>()).sqrt()
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn both_trainers_compute_the_same_sums_losses_and_logits() {
    let Some(fixture) = fixture() else { return };
    let process = fixture.process(Compute::default());
    let sandbox = process.ensure_running().unwrap().sandbox;
    assert!(sandbox.starts_with("no network, no other programs"), "{sandbox}");
    for name in ["gpt2", "llama", "llama3", "mistral", "qwen2", "qwen3"] {
        let job = fixture.decoder_job(name);
        let network = fixture.network(name, &job, &Compute::default());
        let mut transformers_trainer =
            RemoteTrainer::open_network(process.clone(), network).unwrap();
        let assets = Assets::new(fixture.folder.join(name));
        let mut libtorch_trainer =
            tributary_torch::trainer(&job.0, CONTEXT + 1, TOKENS, &assets).unwrap();
        // The first clip norm is small enough to clip gradients, and the second leaves them unchanged.
        for clip_norm in [0.01, 1e6] {
            let error = relative_error(
                &clipped_sum(&mut transformers_trainer, &job, clip_norm),
                &clipped_sum(libtorch_trainer.as_mut(), &job, clip_norm),
            );
            println!("{name}, clip norm {clip_norm}: {error:.1e}");
            assert!(error < 1e-5, "{name}: {error}");
        }
        let (values, parameters) = (records(&job.1).0.concat(), parameters(&job));
        let [found, expected] =
            [&mut transformers_trainer as &mut dyn Trainer, libtorch_trainer.as_mut()].map(
                |trainer| {
                    let losses = trainer
                        .token_losses(&parameters, Rows::new(&values, CONTEXT + 1).unwrap())
                        .unwrap();
                    let logits = trainer
                        .next_logits(&parameters, Rows::new(&[5.0, 9.0, 4.0], 3).unwrap())
                        .unwrap();
                    (losses, logits.into_iter().map(f64::from).collect::<Vec<_>>())
                },
            );
        assert_eq!((found.0.tokens, found.0.correct), (expected.0.tokens, expected.0.correct));
        assert!(
            (found.0.nats / expected.0.nats - 1.0).abs() < 1e-5
                && relative_error(&found.1, &expected.1) < 1e-4
        );
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn every_listed_model_type_has_the_gradient_that_peft_computes_from_the_released_files() {
    let Some(fixture) = fixture() else { return };
    let process = fixture.process(Compute::default());
    for (name, architecture) in fixture.architectures.as_object().unwrap() {
        let job = fixture.job(name, None);
        let [without_checkpointing, with_checkpointing] = [false, true].map(|checkpointing| {
            let compute = Compute { checkpointing: Some(checkpointing), ..Compute::default() };
            let mut network = fixture.network(name, &job, &compute);
            // A simulation's positions are not random, so its sums can be compared exactly.
            network.adapters.as_mut().unwrap().may_batch = true;
            let opened = RemoteTrainer::open_network(process.clone(), network);
            clipped_sum(&mut opened.map_err(|error| format!("{name}: {error}")).unwrap(), &job, 1e9)
        });
        assert_eq!(
            without_checkpointing, with_checkpointing,
            "{name}: gradient checkpointing must give bit-identical results"
        );
        let network = fixture.network(name, &job, &Compute::default());
        let mut at_node = RemoteTrainer::open_network(process.clone(), network).unwrap();
        let error = relative_error(&clipped_sum(&mut at_node, &job, 1e9), &with_checkpointing);
        assert!(error < 1e-4, "{name} at a node: {error}");
        let (layout, (rows, labels), parameters) =
            (layout(&job), records(&job.1), parameters(&job));
        let (model, data) = job;
        let normalisation = Normalisation::identity(0);
        let description = ModelDescription {
            personal: Vec::new(),
            agency: None,
            job: None,
            data,
            model,
            normalisation,
        };
        let adapters = fixture.folder.join(name).join("adapters");
        let _ = std::fs::remove_dir_all(&adapters);
        std::fs::create_dir(&adapters).unwrap();
        let path = adapters.join("model.safetensors");
        write_model(&path, &layout, &parameters, &description.to_metadata().unwrap()).unwrap();
        write_config(&path, &description.model, &description.data).unwrap().unwrap();
        let names: Vec<_> = layout.tensors().iter().map(|tensor| &tensor.name).collect();
        let case = json!({"task": architecture["task"], "names": names, "rows": rows, "labels": labels, "sum": without_checkpointing});
        std::fs::write(adapters.join("case.json"), case.to_string()).unwrap();
    }
    for (name, error) in run_script(&fixture.python, "check", &fixture.folder).as_object().unwrap()
    {
        println!("{name}: {error}");
        assert!(error.as_f64().unwrap() < 1e-4, "{name}: {error}");
    }
}

/// A trainer that shifts all parameters away from zero. The conformance suite uses a job's initial parameters, in which
/// the classification head is zero, so the adapters would have no gradient.
struct ShiftedTrainer(RemoteTrainer);

/// Adds a small offset to each parameter. The offset flips with the value's sign, even for a signed zero, because the
/// conformance suite changes parameters by negating them.
fn shifted(parameters: &[f32]) -> Vec<f32> {
    let shift = |(i, value): (usize, &f32)| value + 0.05f32.copysign(*value) * (i as f32).cos();
    parameters.iter().enumerate().map(shift).collect()
}

impl Trainer for ShiftedTrainer {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn dimension(&self) -> usize {
        self.0.dimension()
    }

    fn outputs(&self) -> usize {
        self.0.outputs()
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.0.clipped_gradient_sum(&shifted(parameters), batch, clip_norm)
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        self.0.gradient_sum(&shifted(parameters), batch)
    }

    fn predict(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.0.predict(&shifted(parameters), rows)
    }
}

/// The suite's inputs are arbitrary floating-point values, not tokens, so it runs on an image model; clipping is the
/// same code for every task. BEiT has no final normalisation, so large inputs saturate its logits, which the suite
/// needs in order to construct records whose gradient is zero.
#[test]
#[ignore = "slow: it needs PyTorch"]
fn the_conformance_suite_holds() {
    let Some(fixture) = fixture() else { return };
    // The suite expects the same bits at every position. The Python tests compare neighbouring samples in batches.
    let microbatch = Some(NonZeroUsize::MIN);
    let process = fixture.process(Compute { microbatch, ..Compute::default() });
    // The suite computes on the order of 100,000 gradients, which takes a quarter of an hour or more with adapters. By
    // default, only the head is trained (0 adapted layers); `TRIBUTARY_ALL` adds a run with 1 adapted layer.
    let with_adapters = std::env::var_os("TRIBUTARY_ALL").map(|_| 1);
    for layers in std::iter::once(0).chain(with_adapters) {
        let job = fixture.job("beit", Some(layers));
        let network = fixture.network("beit", &job, &Compute::default());
        let make = |_: &ModelSpec, _, _| -> Box<dyn Trainer> {
            Box::new(ShiftedTrainer(
                RemoteTrainer::open_network(process.clone(), network.clone()).unwrap(),
            ))
        };
        tributary_conformance::suite_without_oracle(
            &make,
            &[(job.0.clone(), network.inputs, network.outputs)],
        );
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn invalid_text_does_not_affect_other_records() {
    let Some(fixture) = fixture() else { return };
    let job = fixture.job("qwen3_moe", None);
    let network = fixture.network("qwen3_moe", &job, &Compute::default());
    let mut trainer =
        RemoteTrainer::open_network(fixture.process(Compute::default()), network).unwrap();
    let mut sum = |rows: &[&[f32]]| {
        let (values, labels) = (rows.concat(), vec![0.0; rows.len()]);
        let batch = Batch::new(Rows::new(&values, CONTEXT + 1).unwrap(), &labels).unwrap();
        trainer.clipped_gradient_sum(&parameters(&job), &batch, 0.01).unwrap()
    };
    // Each value below makes a text invalid, including `PADDING` in the middle of a text. A row of only padding
    // contributes nothing and does not count as invalid.
    let good = records(&job.1).0;
    let expected = sum(&[&good[0], &good[4]]).sum;
    for value in [TOKENS as f32, 0.5, f32::NAN, f32::INFINITY, -1e9, PADDING] {
        let mut bad = good[1].clone();
        bad[5] = value;
        let found = sum(&[&good[0], &bad, &[PADDING; CONTEXT + 1], &good[4]]);
        assert_eq!((&found.sum, found.non_finite), (&expected, 1), "{value}");
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn sums_at_lower_precision_or_in_two_processes_are_near_full_precision_and_clipped() {
    let Some(fixture) = fixture() else { return };
    let job = fixture.decoder_job("qwen3");
    let sum = |precision, processes| {
        let compute = Compute { precision, ..Compute::default() };
        let network = fixture.network("qwen3", &job, &compute);
        let opened = transformers::open(
            &fixture.program(compute),
            NonZeroUsize::new(processes).unwrap(),
            &network,
        );
        let (mut trainer, _) = opened.unwrap();
        assert_eq!(
            trainer
                .trainers_mut()
                .map(|part| part.usage().unwrap())
                .filter(|usage| usage.host_bytes > 0)
                .count(),
            processes
        );
        clipped_sum(&mut trainer, &job, 0.01)
    };
    let expected = sum(Precision::Full, 1);
    for (precision, processes, expected_error_range) in [
        (Precision::Full, 2, 0.0..1e-12),
        (Precision::Mixed, 1, 1e-4..0.05),
        (Precision::FourBit, 1, 0.05..0.8),
    ] {
        let found = sum(precision, processes);
        let error = relative_error(&found, &expected);
        println!("{precision:?} in {processes} processes: {error:.1e}");
        assert!(expected_error_range.contains(&error), "{precision:?}: {error}");
        // The sum covers three privacy units, each clipped to 0.01.
        assert!(found.iter().map(|value| value * value).sum::<f64>().sqrt() <= 0.03);
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn a_job_that_misstates_its_base_is_refused_when_the_model_is_opened() {
    let Some(fixture) = fixture() else { return };
    let (process, job) = (fixture.process(Compute::default()), fixture.job("olmo2", None));
    let other = fixture.folder.join("gpt2/model.safetensors");
    let outside = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
    let restricts_file_access =
        process.ensure_running().unwrap().sandbox.contains("file access limited to");
    let changes: [(Change<'_>, &str); 5] = [
        (&|request| request.allowed_types = Some(vec!["llama".into()]), "transformers_model_types"),
        (
            &|request| request.architecture.as_mut().unwrap().positions *= 2,
            "the job states positions",
        ),
        (&|request| request.maps[0].name = "lm_head".into(), "no linear layer lm_head"),
        (&|request| request.weights = vec![other.clone()], "have the wrong shape"),
        (
            &|request| request.config = BaseConfig::File(outside.clone()),
            if restricts_file_access { "Permission denied" } else { "JSON" },
        ),
    ];
    for (change, expected) in changes {
        let mut network = fixture.network("olmo2", &job, &Compute::default());
        change(network.adapters.as_mut().unwrap());
        let error = RemoteTrainer::open_network(process.clone(), network).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
#[ignore = "slow: it needs PyTorch"]
fn eight_billion_parameters_at_2048_tokens_fit_the_memory_estimate_and_24_gb() {
    let Some(python) = python() else { return };
    let job = include_str!("../../../proto/job-spec/src/family/transformers/llama-8b.toml");
    let JobSpec { model, data, .. } = JobSpec::from_toml(job).unwrap();
    let measurement = run_script(&python, "large", Path::new("."));
    let architecture: Architecture =
        serde_json::from_value(measurement["architecture"].clone()).unwrap();
    assert!(
        matches!(&model, ModelSpec::Transformers(spec) if spec.resolved.architecture == architecture)
    );
    assert_eq!(measurement["dimension"].as_u64(), model.parameters(0, 0));
    let compute = Compute { precision: Precision::Mixed, ..Compute::default() };
    let planned_bytes = Footprint::new((&model, &data), compute.precision, compute.checkpointing)
        .unwrap()
        .total_bytes();
    let tensor_bytes =
        measurement["weight_bytes"].as_u64().unwrap() + measurement["pass_bytes"].as_u64().unwrap();
    println!("tensors: {tensor_bytes} bytes; planned: {planned_bytes} bytes");
    // The memory estimate must cover the measured tensors plus 1 GiB for the runtime.
    assert!(tensor_bytes + (1 << 30) < planned_bytes && planned_bytes < 24_000_000_000);
}

/// Nodes with and without a GPU take part in the same job.
#[test]
#[ignore = "slow: it needs PyTorch"]
fn both_trainers_compute_the_same_sums_for_the_family_encoder() {
    let Some(fixture) = fixture() else { return };
    let process = fixture.process(Compute::default());
    for (kind, layers, pooling) in [
        ("bert", 2, "mean"),
        ("bert", 0, "mean"),
        ("roberta", 1, "first"),
        ("distilbert", 2, "mean"),
    ] {
        let folder = fixture.folder.join(kind);
        let weights = files_in(&folder).into_iter().find(|file| file.is_weights()).unwrap();
        let model = json!({"family": "encoder", "base": weights.sha256, "kind": kind, "layers": 2, "width": 32,
            "heads": 4, "hidden": 48, "vocabulary": TOKENS, "positions": 64, "pooling": pooling, "normalise": layers < 2,
            "lora": {"rank": 3, "alpha": 6.0, "targets": ["down", "query", "up", "output"], "layers": layers}});
        let model: ModelSpec = serde_json::from_str(&model.to_string()).unwrap();
        let job = (model, data(Task::TextClassification));
        let network = fixture.network(kind, &job, &Compute::default());
        let mut own =
            tributary_torch::trainer(&job.0, network.inputs, network.outputs, &Assets::new(folder))
                .unwrap();
        let mut other = RemoteTrainer::open_network(process.clone(), network).unwrap();
        for clip_norm in [0.01, 1e6] {
            let error = relative_error(
                &clipped_sum(&mut other, &job, clip_norm),
                &clipped_sum(own.as_mut(), &job, clip_norm),
            );
            assert!(error < 1e-4, "{kind} with {layers} adapted blocks: {error}");
        }
    }
}
