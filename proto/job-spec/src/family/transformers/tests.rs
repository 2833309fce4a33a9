//! Tests of the parameter layout and validation of jobs for the transformers trainer.

use super::*;
use crate::spec::{JobSpec, ModelSpec, WrittenJob};
use crate::version::Version;

const JOB: &str = include_str!("llama-8b.toml");

fn parse_with_replacement(from: &str, to: &str) -> Result<JobSpec, String> {
    assert!(JOB.contains(from), "{from} is not in the job");
    JobSpec::from_toml(&JOB.replacen(from, to, 1)).map_err(|error| error.to_string())
}

fn tensor_names(job: &JobSpec) -> Vec<String> {
    let layout =
        ParameterLayout::from_model(&job.model, job.data.input_width(), job.data.output_width());
    assert_eq!(job.model.parameters(0, job.data.output_width()), Some(layout.total() as u64));
    layout.tensors().iter().map(|tensor| tensor.name.clone()).collect()
}

#[test]
fn llama_8b_adapter_count_matches_peft() {
    let job = JobSpec::from_toml(JOB).unwrap();
    assert_eq!(job.model.parameters(0, 0), Some(20_971_520));
    let names = tensor_names(&job);
    // Each of 32 blocks has 7 adapted layers with 2 LoRA matrices each.
    assert_eq!(names.len(), 448);
    assert_eq!(names[3], "base_model.model.model.layers.1.self_attn.q_proj.lora_B.weight");
    let ModelSpec::Transformers(model) = &job.model else { panic!() };
    assert!(model.describe(0).contains("pretrained llama model"));
}

#[test]
fn lora_settings_select_the_adapted_layers() {
    let all = r#"["query", "key", "value", "output", "up", "down"]"#;
    let job = parse_with_replacement(all, "[\"up\"], layers = 1").unwrap();
    let names = tensor_names(&job);
    let layers: Vec<_> =
        names.iter().filter_map(|name| name.strip_suffix(".lora_A.weight")).collect();
    let block = "base_model.model.model.layers.31.mlp";
    assert_eq!(layers, [format!("{block}.gate_proj"), format!("{block}.up_proj")]);
}

#[test]
fn jobs_incompatible_with_their_base_model_are_refused() {
    for (from, to, expected) in [
        ("\"down\"] }", "\"down\"], layers = 0 }", "nothing to train"),
        ("self_attn.k_proj", "self_attn.q_proj", "listed twice"),
        ("self_attn.k_proj", ".*", "not a valid layer name"),
        ("model_type = \"llama\"", "model_type = \"../x\"", "not a model type"),
        ("model.safetensors", "pytorch_model.bin", "needs config.json and weights"),
        ("task = \"causal\"", "task = \"seq2seq\"", "answer to a prompt"),
        ("task = \"causal\"", "task = \"text_classification\"", "pinned for classification"),
        ("positions = 131072", "positions = 1024", "reads 1024 tokens at most"),
        ("\nvocabulary = 128256", "\nvocabulary = 1000", "embeddings for 1000"),
        ("linear_parameters = 6979321856", "linear_parameters = 9979321856", "inconsistent"),
    ] {
        let error = parse_with_replacement(from, to).unwrap_err();
        assert!(error.contains(expected), "{to}: {error}");
    }
}

#[test]
fn stored_names_are_valid_and_absent_before_version_16() {
    let with_name = |name: &str| {
        parse_with_replacement("q_proj\"\n", &format!("q_proj\"\nstored_name = \"{name}\"\n"))
    };
    assert!(with_name("layer {}").unwrap_err().contains("not a valid layer name"));
    let job = with_name("layer.{}.query").unwrap();
    let mut job = WrittenJob::from(job);
    job.pin_as_in(Version::new(15).unwrap());
    assert_eq!(job.model, JobSpec::from_toml(JOB).unwrap().model);
}
