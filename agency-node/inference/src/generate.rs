//! Generates text with a released language model: an answer to a question, or the continuation of a text. A fine-tuned
//! model can be compared with its base model.
//!
//! This module reads only the model's files, never any records.

use std::fmt;
use std::path::Path;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_data::language::conversation::parse_messages;
use tributary_data::{Detokenizer, PromptEncoder, input_only_token};
use tributary_job::family::transformers::Task;
use tributary_job::spec::{ChatRole, ModelSpec, TextSpec, is_printable};
use tributary_model_files::export::read_with_description;
use tributary_model_files::merged;
use tributary_training::{Rows, Trainer};

use crate::error::InferenceError;
use crate::host::Host;

/// The prompt and sampling options.
#[derive(Debug, Clone, clap::Args)]
pub struct Request {
    /// The value of a column in the model's prompt template. Repeat the option for each column.
    #[arg(long, value_name = "COLUMN=TEXT")]
    pub ask: Vec<String>,
    /// A text to continue, instead of a question.
    #[arg(long, value_name = "TEXT", conflicts_with = "ask")]
    pub text: Option<String>,
    /// The prompt. For a chat model, TEXT is the user's message. If the model's prompt template has one column, TEXT is
    /// that column's value. Without template columns, the model continues TEXT. For a template with several columns,
    /// use --ask instead.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["ask", "text"])]
    pub question: Option<String>,
    /// For a chat model, the messages so far: [{"role": "user", "content": "..."}, ...].
    #[arg(long, value_name = "JSON", conflicts_with_all = ["ask", "text", "question"])]
    pub messages: Option<String>,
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
    let question = prompt_tokens(options, &prompt_encoder, (text, is_pretrained))?;
    let mut trainer = host.create_trainer(&model, &assets)?;
    let detokenizer = Detokenizer::open(text, &assets).map_err(|e| make_error(e.to_string()))?;
    let stop_tokens = match assets.folder().filter(|_| is_pretrained) {
        Some(base) => merged::stop_tokens(&model, base).map_err(|e| make_error(e.to_string()))?,
        None => Vec::new(),
    };
    let has_encoder =
        matches!(&model.model, ModelSpec::Transformers(spec) if spec.task() == Task::Seq2seq);
    let mut generate_text = |parameters: &[f32]| {
        let tokens = generate_tokens(
            trainer.as_mut(),
            parameters,
            (&question, &prompt_encoder, &stop_tokens),
            (text, has_encoder),
            options,
        )?;
        let text = detokenizer.decode(&tokens).map_err(|e| make_error(e.to_string()))?;
        let output = text.strip_prefix(' ').filter(|_| options.text.is_none()).unwrap_or(&text);
        Ok::<String, InferenceError>(without_control_characters(output))
    };
    let tuned = generate_text(&parameters)?;
    // Freshly initialised adapters output zero, so the initial parameters reproduce the base model.
    let has_base = is_pretrained && !options.no_base;
    let base =
        has_base.then(|| generate_text(&model.layout().initial_parameters(0))).transpose()?;
    Ok(GeneratedTexts { tuned, base })
}

/// Removes what an untrusted model could use to control a terminal. Line feeds and tabs belong to the text, and so do the
/// zero-width joiners, with which Persian, Indic scripts and emoji are written.
fn without_control_characters(text: &str) -> String {
    let belongs_to_text = |c: char| matches!(c, '\n' | '\t' | '\u{200c}' | '\u{200d}');
    text.chars().filter(|c| belongs_to_text(*c) || is_printable(*c)).collect()
}

/// The tokens that the model continues.
fn prompt_tokens(
    options: &Request,
    prompt_encoder: &PromptEncoder,
    (text, is_pretrained): (&TextSpec, bool),
) -> Result<Vec<u32>, InferenceError> {
    let make_error = |problem: &str| InferenceError::Settings(problem.to_owned());
    let given = options.question.as_ref().or(options.text.as_ref());
    let invalid = |error| make_error(&format!("--messages: {error}"));
    let messages = match &options.messages {
        Some(json) => parse_messages(json.as_bytes()).map_err(invalid)?,
        None => given.map(|text| (ChatRole::User, text.clone())).into_iter().collect(),
    };
    if text.conversation.is_some() && messages.is_empty() {
        return Err(make_error(
            "this model was trained on conversations: give --question or --messages",
        ));
    }
    if let Some(tokens) = prompt_encoder.encode_conversation(&messages) {
        return tokens.map_err(invalid);
    }
    if options.messages.is_some() {
        return Err(make_error(
            "--messages: this model was not trained on conversations; give --question or --ask",
        ));
    }
    Ok(match (given, prompt_encoder.columns()) {
        (Some(text), [_]) if options.question.is_some() => {
            prompt_encoder.encode_prompt(std::slice::from_ref(text))
        }
        (Some(text), columns) if options.text.is_some() || columns.is_empty() => {
            prompt_encoder.encode_prefix(text, is_pretrained)
        }
        (_, columns) => prompt_encoder.encode_prompt(&prompt_values(columns, &options.ask)?),
    })
}

/// Returns the text for each of the prompt template's `columns`, in order. `given` has the `--ask COLUMN=TEXT`
/// arguments.
fn prompt_values(columns: &[String], given: &[String]) -> Result<Vec<String>, InferenceError> {
    let make_error = |problem: String| Err(InferenceError::Settings(format!("--ask: {problem}")));
    let pairs: Vec<(&str, &str)> = given.iter().filter_map(|text| text.split_once('=')).collect();
    if pairs.len() != given.len() {
        return make_error("expected COLUMN=TEXT, once for each column".to_owned());
    }
    if let Some((unknown, _)) =
        pairs.iter().find(|(name, _)| !columns.iter().any(|column| column == name))
    {
        return make_error(format!(
            "the model's prompt has no column {unknown:?}; its columns are: {}",
            columns.join(", ")
        ));
    }
    let find = |column: &String| {
        pairs.iter().find(|(name, _)| name == column).map(|(_, text)| (*text).to_owned())
    };
    match columns.iter().find(|column| find(column).is_none()) {
        Some(missing) => make_error(format!(
            "the model's prompt needs a value for column {missing:?}, as in --ask \"{missing}=...\""
        )),
        None => Ok(columns.iter().filter_map(find).collect()),
    }
}

/// Continues `prompt` until the model generates its end marker or one of `stop_tokens`, or has generated
/// `options.tokens` tokens, and returns the new tokens.
fn generate_tokens(
    trainer: &mut dyn Trainer,
    parameters: &[f32],
    (prompt, encoder, stop_tokens): (&[u32], &PromptEncoder, &[u32]),
    (text, has_encoder): (&TextSpec, bool),
    options: &Request,
) -> Result<Vec<u32>, InferenceError> {
    let (mut sequence, mut rng) = (prompt.to_vec(), ChaCha20Rng::seed_from_u64(options.seed));
    let (start_tokens, end_tokens) = (encoder.start_tokens(), encoder.end_tokens());
    let start = if prompt.starts_with(start_tokens) { start_tokens.len() } else { 0 };
    while sequence.len() < prompt.len() + options.tokens {
        // Drop the oldest tokens after the start tokens if the sequence exceeds the context length.
        let window_start = sequence.len().saturating_sub(text.context as usize);
        // An encoder-decoder model passes the prompt's tokens to its encoder, so the window must keep at least one of
        // them.
        let window_start = if has_encoder {
            window_start.min(prompt.len().saturating_sub(start + 1))
        } else {
            window_start
        };
        let encode_token = |(position, token): (usize, &u32)| {
            if has_encoder && position < prompt.len() {
                input_only_token(*token)
            } else {
                *token as f32
            }
        };
        let is_kept =
            |(position, _): &(usize, &u32)| !(start..start + window_start).contains(position);
        let input_tokens: Vec<f32> =
            sequence.iter().enumerate().filter(is_kept).map(encode_token).collect();
        let rows = Rows::new(&input_tokens, input_tokens.len().max(1))?;
        let logits = trainer.next_logits(parameters, rows)?;
        sequence.push(sample_token(&logits, options.temperature, &mut rng));
        if !end_tokens.is_empty()
            && sequence.get(prompt.len()..).is_some_and(|generated| generated.ends_with(end_tokens))
        {
            sequence.truncate(sequence.len() - end_tokens.len());
            break;
        }
        if sequence.pop_if(|token| stop_tokens.contains(token)).is_some() {
            break;
        }
    }
    Ok(sequence.split_off(prompt.len()))
}

/// Samples a token from `logits`, or picks the most probable one at temperature 0.
pub fn sample_token(logits: &[f32], temperature: f64, rng: &mut impl RngCore) -> u32 {
    let candidates = logits.iter().copied().enumerate().filter(|(_, logit)| !logit.is_nan());
    let Some((best, max_logit)) = candidates.max_by(|a, b| a.1.total_cmp(&b.1)) else { return 0 };
    if temperature == 0.0 {
        return best as u32;
    }
    let weight = |logit: &f32| (f64::from(logit - max_logit) / temperature).exp();
    let total: f64 = logits.iter().map(weight).sum();
    // The top 53 random bits give a uniform `f64` in [0, 1).
    let mut remaining_weight = (rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64 * total;
    for (token, logit) in logits.iter().enumerate() {
        remaining_weight -= weight(logit);
        if remaining_weight < 0.0 {
            return token as u32;
        }
    }
    best as u32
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
