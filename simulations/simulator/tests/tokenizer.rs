//! Tests training a tokenizer on text that a released language model generates.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_data::assets::file_sha256;
use tributary_federation::trainers;
use tributary_job::spec::TokenizerSpec;
use tributary_job::{JobSpec, Normalisation, ParameterLayout};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_simulator::tokenizer::{Options, job_snippet, run};

#[test]
fn tokenizer_is_trained_on_text_generated_by_a_released_model() {
    if !trainers::trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut job = JobSpec::from_toml(include_str!("../../scenarios/babble-job.toml")).unwrap();
    let (inputs, outputs) = (job.data.input_width(), job.data.output_width());
    let layout = ParameterLayout::from_model(&job.model, inputs, outputs);
    let describe = |job: &JobSpec| {
        let (job, normalisation) = (job.clone(), Normalisation::identity(0));
        ModelDescription {
            job: None,
            data: job.data,
            model: job.model,
            normalisation,
            personal: Vec::new(),
            agency: None,
        }
    };
    let path = folder.path().join("model.safetensors");
    let metadata = describe(&job).to_metadata().unwrap();
    write_model(&path, &layout, &layout.initial_parameters(1), &metadata).unwrap();

    let out = folder.path().join("tokenizer.json");
    let (model, vocabulary, sample) = (folder.path().to_owned(), 400, 5_000);
    let options = Options { model, vocabulary, sample, seed: 1, out: out.clone() };
    let learned = run(&options, &|_| ()).unwrap();
    let TokenizerSpec::File { sha256, vocabulary } = &learned.spec else { panic!() };
    assert_eq!(*sha256, file_sha256(&out).unwrap());
    assert!((300..=400).contains(vocabulary), "{vocabulary}");
    // An untrained model generates random letters, but many byte pairs still repeat and are merged, so the text has
    // fewer tokens than bytes.
    assert!(learned.bytes > 4_000 && learned.tokens < learned.bytes, "{learned:?}");
    assert!(job_snippet(&learned.spec, &out).contains(sha256));
    // The same seed generates the same text, and therefore the same tokenizer.
    assert_eq!(run(&options, &|_| ()).unwrap().spec, learned.spec);
    // A job that uses the new tokenizer is valid.
    job.data.text.as_mut().unwrap().tokenizer = learned.spec;
    job.validate().unwrap();

    // Train a second tokenizer on text from a model that uses the first. The first tokenizer's file must be beside the
    // model file.
    let folder = folder.path().join("next");
    std::fs::create_dir(&folder).unwrap();
    let (inputs, outputs) = (job.data.input_width(), job.data.output_width());
    let layout = ParameterLayout::from_model(&job.model, inputs, outputs);
    let metadata = describe(&job).to_metadata().unwrap();
    let path = folder.join("model.safetensors");
    write_model(&path, &layout, &layout.initial_parameters(1), &metadata).unwrap();
    let next_options =
        Options { model: folder.clone(), out: folder.join("new.json"), ..options.clone() };
    let refused = run(&next_options, &|_| ()).unwrap_err().to_string();
    assert!(refused.contains("SHA-256"), "{refused}");
    std::fs::copy(&out, folder.join("tokenizer.json")).unwrap();
    let next = run(&next_options, &|_| ()).unwrap();
    assert!(next.bytes > 4_000 && !next.excerpt.contains(char::is_control), "{next:?}");

    // A file that is not a decoder model is refused.
    let refused = run(&Options { model: out, ..options }, &|_| ()).unwrap_err().to_string();
    assert!(refused.contains("tokenizer.json"), "{refused}");
}
