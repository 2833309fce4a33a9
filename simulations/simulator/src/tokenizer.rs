//! Learns a tokenizer, for use in a later training job, from text that a released language model generates.
//!
//! Only the model's file is read, so this is post-processing with no further privacy cost. No records or federation are
//! involved.

use std::path::{Path, PathBuf};

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use tributary_data::assets::file_sha256;
use tributary_data::language::byte_pairs::{self, BytePairs, MIN_VOCABULARY};
use tributary_data::{Assets, Detokenizer};
use tributary_federation::error::{SimulationError, write_file};
use tributary_federation::integer_arguments::whole_size;
use tributary_federation::{parallel, trainers};
use tributary_inference::generate::sample_token;
use tributary_job::spec::{MAX_VOCABULARY, ModelSpec, TokenizerSpec, is_printable};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::read_with_description;

/// Number of texts generated per batch.
const BATCH_SIZE: usize = 32;

/// The options of `tributary model tokenizer`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The released language model (a decoder): model.safetensors, or the folder with it.
    #[arg(long, value_name = "FILE|DIR")]
    pub model: PathBuf,
    /// Maximum vocabulary size of the new tokenizer.
    #[arg(long, value_name = "N", default_value_t = 1024,
        value_parser = clap::value_parser!(u32).range(i64::from(MIN_VOCABULARY)..=i64::from(MAX_VOCABULARY)))]
    pub vocabulary: u32,
    /// Number of tokens that the model generates as training text for the new tokenizer. A larger sample covers rare
    /// byte pairs better.
    #[arg(long, value_name = "N", default_value = "200000", value_parser = whole_size)]
    pub sample: usize,
    /// Seed of the generated texts.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// The tokenizer.json to write.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
}

/// The learned tokenizer, with statistics of its training text.
#[derive(Debug)]
pub struct LearnedTokenizer {
    /// The specification by which a job refers to the tokenizer.
    pub spec: TokenizerSpec,
    /// Length in bytes of the text that the model generated.
    pub bytes: u64,
    /// Number of tokens in that text under the new tokenizer.
    pub tokens: u64,
    /// The beginning of the generated text, for judging its quality.
    pub excerpt: String,
}

/// Generates text and learns the tokenizer. `progress` receives the number of tokens generated so far. On the same
/// machine, the same options always give the same result.
///
/// # Errors
/// If the file is not a released decoder, or this build has no libtorch.
pub fn run(
    options: &Options,
    progress: &dyn Fn(usize),
) -> Result<LearnedTokenizer, SimulationError> {
    let path = crate::released::model_file(&options.model);
    let refuse = |problem: String| SimulationError::Results { path: path.clone(), problem };
    let (model, parameters) = read_with_description(&path).map_err(|e| refuse(e.to_string()))?;
    let (ModelSpec::Decoder(_), Some(text)) = (&model.model, &model.data.text) else {
        return Err(refuse("is not a decoder: only a language model generates text".into()));
    };
    // A tokenizer's file is stored beside the model that was trained with it.
    let model_folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let detokenizer = Detokenizer::open(text, &Assets::new(model_folder.unwrap_or(Path::new("."))));
    let detokenizer = detokenizer.map_err(|e| refuse(e.to_string()))?;
    let separator_token = detokenizer.separator();
    let tokens = generate_corpus((&model, &parameters, separator_token), options, progress);
    let tokens = tokens.map_err(SimulationError::Trainer)?;
    let texts = tokens.iter().flat_map(|tokens| tokens.split(|token| *token == separator_token));
    let texts: Result<Vec<_>, _> = texts.map(|tokens| detokenizer.decode(tokens)).collect();
    let mut texts = texts.map_err(|e| refuse(e.to_string()))?;
    texts.retain(|text| !text.is_empty());
    let learned = byte_pairs::train_tokenizer(&texts, options.vocabulary);
    let BytePairs { json, vocabulary, tokens } = learned.map_err(|e| refuse(e.to_string()))?;
    write_file(&options.out, json.as_bytes())?;
    let sha256 = file_sha256(&options.out).map_err(|e| refuse(e.to_string()))?;
    let bytes = texts.iter().map(|text| text.len() as u64).sum();
    let letters = texts.iter().flat_map(|text| text.chars().chain(" / ".chars()));
    // The model is untrusted, so remove control characters before printing its output.
    let excerpt = letters.take(200).map(|c| if is_printable(c) { c } else { ' ' }).collect();
    let spec = TokenizerSpec::File { sha256, vocabulary };
    Ok(LearnedTokenizer { spec, bytes, tokens, excerpt })
}

/// Generates texts on all cores, and returns them in an order that does not depend on the core count.
fn generate_corpus(
    (model, parameters, start_token): (&ModelDescription, &[f32], u32),
    options: &Options,
    progress: &dyn Fn(usize),
) -> Result<Vec<Vec<u32>>, String> {
    let context_length = model.data.input_width().saturating_sub(1).max(1);
    let batch_count = options.sample.div_ceil(context_length * BATCH_SIZE).max(1);
    let generate_batch = |batch_index: usize| {
        let mut rng = ChaCha20Rng::seed_from_u64(options.seed << 32 | batch_index as u64);
        let choose = |logits: &[f32]| sample_token(logits, 1.0, &mut rng);
        trainers::generate_texts(model, parameters, (start_token, BATCH_SIZE), choose)
            .map_err(|e| e.to_string())
    };
    let texts = parallel::map(parallel::cores(), 0..batch_count, generate_batch, |done| {
        progress(done * BATCH_SIZE * context_length)
    });
    Ok(texts.into_iter().collect::<Result<Vec<_>, _>>()?.concat())
}

/// Returns the lines that select the tokenizer in a job file.
pub fn job_snippet(spec: &TokenizerSpec, out: &Path) -> String {
    let TokenizerSpec::File { sha256, vocabulary } = spec else { return String::new() };
    format!(
        "[data.text.tokenizer]\nkind = \"file\"                        # every node needs {} in its assets\n\
         sha256 = \"{sha256}\"\nvocabulary = {vocabulary}",
        out.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampled_token_frequencies_follow_the_softmax() {
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let logits = [0.0, f32::ln(3.0), f32::NEG_INFINITY, f32::ln(6.0)];
        let mut counts = [0_i32; 4];
        (0..10_000).for_each(|_| counts[sample_token(&logits, 1.0, &mut rng) as usize] += 1);
        assert_eq!(counts[2], 0);
        for (count, wanted) in counts.into_iter().zip([1_000, 3_000, 0, 6_000]) {
            assert!((count - wanted).abs() < 200, "{counts:?}");
        }
    }
}
