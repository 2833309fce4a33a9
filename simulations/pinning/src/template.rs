//! A model's chat template: a Jinja program, rendered as transformers renders it.

use std::path::Path;

use minijinja::{Environment, Error, ErrorKind, Value, context};
use serde_json::Value as Json;
use time::OffsetDateTime;
use time::format_description::parse_strftime_borrowed;
use tributary_hub_client::{CHAT_TEMPLATE, TOKENIZER_CONFIG, read_json};
use tributary_job::spec::ChatRole;

use super::template_tags::replace_extensions;

/// A template, with the tokenizer's settings that it may read.
pub(super) struct Template {
    source: String,
    config: Json,
}

impl Template {
    /// The template of the model in a folder; `None` if it has none.
    pub fn from_folder(folder: &Path) -> Result<Option<Self>, String> {
        let config = optional_json(&folder.join(TOKENIZER_CONFIG))?;
        let from_file = std::fs::read_to_string(folder.join(CHAT_TEMPLATE)).ok();
        let source = from_file.or_else(|| default_template(&config));
        Ok(source.map(|source| Self { source: replace_extensions(&source), config }))
    }

    /// Renders a conversation with the template, which asks for an answer if the last message is the user's. The template
    /// gets today's date only if it fails without one, so that pinning gives the same job on any day wherever that is possible.
    pub fn render(&self, messages: &[(ChatRole, &str)]) -> Result<String, Error> {
        self.render_in(Environment::new(), messages).or_else(|_| {
            let mut environment = Environment::new();
            environment.add_function("strftime_now", format_now);
            self.render_in(environment, messages)
        })
    }

    /// Whether the template writes something of its own to ask for an answer.
    pub fn has_generation_prompt(&self) -> bool {
        self.source.contains("add_generation_prompt")
    }

    fn render_in(
        &self,
        mut environment: Environment<'_>,
        messages: &[(ChatRole, &str)],
    ) -> Result<String, Error> {
        environment.set_trim_blocks(true);
        environment.set_lstrip_blocks(true);
        environment
            .set_unknown_method_callback(minijinja_contrib::pycompat::unknown_method_callback);
        let raise =
            |problem: String| Err::<String, _>(Error::new(ErrorKind::InvalidOperation, problem));
        environment.add_function("raise_exception", raise);
        // Unlike MiniJinja, Jinja cannot iterate over none.
        environment
            .add_test("iterable", |value: Value| !value.is_none() && value.try_iter().is_ok());
        let add_generation_prompt = matches!(messages.last(), Some((ChatRole::User, _)));
        let messages: Vec<_> = messages
            .iter()
            .map(|(role, content)| context! { role => role.name(), content })
            .collect();
        let token = |name| special_token(&self.config, name).unwrap_or_default();
        environment.render_str(
            &self.source,
            context! {
                messages,
                add_generation_prompt,
                bos_token => token("bos_token"),
                eos_token => token("eos_token"),
                pad_token => token("pad_token"),
                tools => (),
                documents => (),
            },
        )
    }
}

/// Formats the current time in UTC as Python's `strftime` does.
fn format_now(format: &str) -> Result<String, Error> {
    let to_error = |problem: String| Error::new(ErrorKind::InvalidOperation, problem);
    let format = parse_strftime_borrowed(format).map_err(|error| to_error(error.to_string()))?;
    OffsetDateTime::now_utc().format(&format).map_err(|error| to_error(error.to_string()))
}

/// Reads an optional JSON file, and returns null if it does not exist.
pub(super) fn optional_json(path: &Path) -> Result<Json, String> {
    if path.exists() { read_json(path).map_err(|error| error.to_string()) } else { Ok(Json::Null) }
}

/// Returns a special token from `tokenizer_config.json`, which stores it as a string or as an object with a `content`
/// string.
pub(super) fn special_token<'a>(config: &'a Json, name: &str) -> Option<&'a str> {
    let token = config.get(name)?;
    token.as_str().or_else(|| token.get("content")?.as_str())
}

/// Returns the chat template in a tokenizer's settings. If there are several, returns the one named "default".
fn default_template(config: &Json) -> Option<String> {
    let templates = config.get("chat_template")?;
    let is_default = |one: &&Json| one.get("name").and_then(Json::as_str) == Some("default");
    let named = || templates.as_array()?.iter().find(is_default)?.get("template")?.as_str();
    templates.as_str().or_else(named).map(str::to_owned)
}
