//! Generates text with a released language model: an answer to a question, or the continuation of a text. A fine-tuned
//! model can be compared with its base model.
//!
//! This module reads only the model's files and the prompt, never a dataset.

mod context;
mod prompt;

use std::fmt;
use std::path::Path;

use rand_core::RngCore;
use tributary_data::{Detokenizer, PromptEncoder};
use tributary_job::spec::{ModelSpec, is_printable};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::read_with_description;
use tributary_model_files::merged;
use tributary_training::decoding::choose_token;

use self::context::{Context, Continuation, draw_uniform};
pub use self::prompt::Prompt;
use crate::error::InferenceError;
use crate::host::Host;

/// The prompt and sampling options.
#[derive(Debug, Clone, clap::Args)]
pub struct Request {
    /// What the model answers or continues.
    #[command(flatten)]
    pub prompt: Prompt,
    /// Print only the fine-tuned model's output. By default, the base model's output is also printed, for comparison.
    #[arg(long)]
    pub no_base: bool,
    /// Maximum number of tokens to generate.
    #[arg(long, value_name = "N", default_value_t = 60)]
    pub tokens: usize,
    /// Sampling temperature: 0 picks the most probable token; 1 samples from the model's distribution.
    #[arg(long, value_name = "T", default_value_t = 0.0)]
    pub temperature: f64,
    /// Seed for sampling.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
}

/// The generated texts.
#[derive(Debug, PartialEq, Eq)]
pub struct GeneratedTexts {
    /// Output of the released model.
    pub tuned: String,
    /// Output of the base model, if there is one.
    pub base: Option<String>,
    /// What did not fit into the context.
    pub warnings: Vec<String>,
}

impl fmt::Display for GeneratedTexts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.tuned.trim())?;
        match &self.base {
            Some(base) => write!(f, "\n\nthe base model without fine-tuning:\n{}", base.trim()),
            None => Ok(()),
        }
    }
}

/// Generates the texts with the model in the file `path`. The result is deterministic on one machine.
///
/// # Errors
/// If the file is not a released language model, a prompt column has no value, or the trainer is unavailable.
pub fn run(
    host: &dyn Host,
    path: &Path,
    options: &Request,
) -> Result<GeneratedTexts, InferenceError> {
    let make_error = |problem: String| InferenceError::file(path, problem);
    let (model, parameters) = read_with_description(path).map_err(|e| make_error(e.to_string()))?;
    let is_decoder =
        matches!(model.model, ModelSpec::Decoder(_)) || model.model.tunes_language_model();
    let Some(text) = model.data.text.as_ref().filter(|_| is_decoder) else {
        return Err(make_error(
            "cannot generate text: the model is not a causal (next-token) language model".into(),
        ));
    };
    if !(0.0..=100.0).contains(&options.temperature) {
        return Err(InferenceError::Settings("--temperature: must be between 0 and 100".into()));
    }
    let assets = host.find_assets(&model)?;
    let prompt_encoder =
        PromptEncoder::open(text, &assets).map_err(|e| make_error(e.to_string()))?;
    let is_pretrained = model.model.tunes_language_model();
    let prompt = options.prompt.encode(&prompt_encoder, (text, is_pretrained))?;
    let mut trainer = host.create_trainer(&for_generation_only(&model), &assets)?;
    let detokenizer = Detokenizer::open(text, &assets).map_err(|e| make_error(e.to_string()))?;
    let stop_tokens = match assets.folder().filter(|_| is_pretrained) {
        Some(base) => merged::stop_tokens(&model, base).map_err(|e| make_error(e.to_string()))?,
        None => Vec::new(),
    };
    let mut endings = vec![prompt_encoder.end_tokens().to_vec()];
    endings.extend(stop_tokens.into_iter().map(|token| vec![token]));
    endings.retain(|ending| !ending.is_empty());
    let start_tokens = prompt_encoder.start_tokens();
    let continuation = Continuation {
        prompt: &prompt,
        start: if prompt.starts_with(start_tokens) { start_tokens.len() } else { 0 },
        endings,
        max_tokens: options.tokens,
        temperature: options.temperature,
        seed: options.seed,
    };
    let (context, mut warnings) = (Context::new(&model.model, text), Vec::new());
    let mut generate_text = |name: &str, parameters: &[f32]| {
        let (tokens, loss) = context.continue_prompt(&continuation, |text, decoding| {
            trainer.generate(parameters, text, decoding)
        })?;
        warnings.extend(loss.map(|loss| format!("the {name}'s {loss}")));
        let text = detokenizer.decode(&tokens).map_err(|e| make_error(e.to_string()))?;
        let output =
            text.strip_prefix(' ').filter(|_| options.prompt.text.is_none()).unwrap_or(&text);
        Ok::<String, InferenceError>(without_control_characters(output))
    };
    let tuned = generate_text("model", &parameters)?;
    // Freshly initialised adapters output zero, so the initial parameters reproduce the base model.
    let has_base = is_pretrained && !options.no_base;
    let base = has_base.then(|| generate_text("base model", &model.layout().initial_parameters(0)));
    Ok(GeneratedTexts { tuned, base: base.transpose()?, warnings })
}

/// Samples a token from `logits`, or picks the most probable one at temperature 0.
pub fn sample_token(logits: &[f32], temperature: f64, rng: &mut impl RngCore) -> u32 {
    choose_token(logits, temperature, draw_uniform(rng))
}

/// Returns a tuned model with the training context 0, which no job can have. Its trainer then reserves no memory for
/// gradients, and does not test them.
fn for_generation_only(model: &ModelDescription) -> ModelDescription {
    let mut opened = model.clone();
    if let Some(text) = opened.data.text.as_mut().filter(|_| model.model.tunes_language_model()) {
        text.context = 0;
    }
    opened
}

/// Removes what an untrusted model could use to control a terminal. Line feeds and tabs belong to the text, and so do the
/// zero-width joiners, with which Persian, Indic scripts and emoji are written.
fn without_control_characters(text: &str) -> String {
    let belongs_to_text = |c: char| matches!(c, '\n' | '\t' | '\u{200c}' | '\u{200d}');
    text.chars().filter(|c| belongs_to_text(*c) || is_printable(*c)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_text_keeps_tabs_and_joiners_but_cannot_control_a_terminal() {
        let text = "dose\t5\n\u{645}\u{6cc}\u{200c}\u{631} \u{1f469}\u{200d}\u{1f52c}";
        assert_eq!(without_control_characters(text), text);
        assert_eq!(without_control_characters("a\u{1b}[2J\r\u{202e}b"), "a[2Jb");
    }
}
