//! Reads a prompt from options or a file, and tokenizes all of it in the model's format.
//!
//! This module needs no trainer.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use tributary_data::PromptEncoder;
use tributary_data::language::conversation::parse_messages;
use tributary_data::source::check_plain;
use tributary_job::spec::{ChatRole, TextSpec};

use crate::error::InferenceError;

/// Maximum size of a prompt's file in MiB, which is about two million tokens.
const MAX_FILE_MIB: u64 = 8;

/// The prompt.
#[derive(Debug, Clone, clap::Args)]
pub struct Prompt {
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
    /// Read the text of --question from a UTF-8 file, such as a report, or from standard input with `-`. With --ask, it is
    /// the value of the one remaining column.
    #[arg(long = "prompt-file", value_name = "FILE", conflicts_with_all = ["text", "question", "messages"])]
    pub file: Option<PathBuf>,
    /// A JSON array with the values of --question, --ask and --messages. Python uses this, because a command line has a
    /// limited length, and other users can read it.
    #[arg(long = "prompt-values", hide = true, conflicts_with_all = ["ask", "text", "question", "messages", "file"])]
    pub values: Option<PathBuf>,
}

impl Prompt {
    /// Returns the tokens that the model continues.
    pub(super) fn encode(
        &self,
        encoder: &PromptEncoder,
        model: (&TextSpec, bool),
    ) -> Result<Vec<u32>, InferenceError> {
        let mut prompt = self.clone();
        if let Some(path) = &self.values {
            (prompt.question, prompt.ask, prompt.messages) =
                serde_json::from_str(&read_text(path)?)
                    .map_err(|error| InferenceError::file(path, error))?;
        }
        if let Some(path) = &self.file {
            let is_missing = |column: &&String| {
                !self.ask.iter().any(|given| given.starts_with(&format!("{column}=")))
            };
            let missing: Vec<&String> = encoder.columns().iter().filter(is_missing).collect();
            match missing.as_slice() {
                [] | [_] if self.ask.is_empty() => prompt.question = Some(read_text(path)?),
                [column] => prompt.ask.push(format!("{column}={}", read_text(path)?)),
                _ => {
                    return Err(InferenceError::Settings(format!(
                        "--prompt-file fills one of the prompt's columns {:?}: give --ask for exactly the others",
                        encoder.columns()
                    )));
                }
            }
        }
        prompt_tokens(&prompt, encoder, model)
    }
}

/// Reads a plain text without its byte order mark.
fn read_text(path: &Path) -> Result<String, InferenceError> {
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(InferenceError::io(path))?)
    };
    let (mut bytes, limit) = (Vec::new(), MAX_FILE_MIB << 20);
    input.take(limit + 1).read_to_end(&mut bytes).map_err(InferenceError::io(path))?;
    let content = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes);
    check_plain(path, content).map_err(|problem| InferenceError::file(path, problem))?;
    if bytes.len() as u64 > limit {
        let problem = format!("has more than {MAX_FILE_MIB} MiB: give a shorter prompt");
        return Err(InferenceError::file(path, problem));
    }
    let text = std::str::from_utf8(content).ok().filter(|text| !text.contains('\0'));
    text.map(str::to_owned)
        .ok_or_else(|| InferenceError::file(path, "is not UTF-8 text: save it in that encoding"))
}

fn prompt_tokens(
    options: &Prompt,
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
    let cells = options.ask.iter().filter_map(|given| Some(given.split_once('=')?.1));
    let mut texts = messages.iter().map(|(_, text)| text.as_str()).chain(cells);
    if !texts.all(|text| prompt_encoder.can_encode(text)) {
        return Err(make_error(
            "the model's tokenizer cannot read the prompt: remove the words or characters that it lacks",
        ));
    }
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
