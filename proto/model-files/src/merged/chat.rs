//! Gives a merged model a chat template that writes a conversation as its job did.
//!
//! The base model's template is kept wherever it does so, because it may also describe tools and documents. No template
//! is run here.

use std::fs;

use serde_json::{Value, json};
use tributary_files::base_model::{CHAT_TEMPLATE, TOKENIZER_CONFIG};
use tributary_job::spec::{ChatFormat, ChatRole, TextSpec};

use super::MergeError;
use super::base::Base;
use crate::export::ExportError;

/// The test with which templates such as Llama 3.2's choose between today's date and a fixed one.
const DATE_TEST: &str = "strftime_now is defined";

/// Writes the variable `rendered`, without the space at the end of a prompt.
const WITHOUT_LAST_SPACE: &str =
    "{{ rendered.rstrip(' ') if add_generation_prompt else rendered }}";

/// The part of a job's template that follows its variables.
const TEMPLATE: &str = "\
{%- set state = namespace(before='start', last_question=0) -%}
{%- set moves_system = system_gap is string and messages[0]['role'] == 'system' -%}
{%- set turns = messages[1:] if moves_system else messages -%}
{%- for message in turns -%}
    {%- if message['role'] == 'user' -%}{%- set state.last_question = loop.index -%}{%- endif -%}
{%- endfor -%}
{%- for message in turns -%}
    {%- if message['role'] not in between[state.before] -%}
        {{- raise_exception('The model was not trained on this order of roles.') -}}
    {%- endif -%}
    {{- between[state.before][message['role']] -}}
    {%- if moves_system and loop.index == state.last_question -%}
        {{- messages[0]['content'] | trim if 'system' in trimmed else messages[0]['content'] -}}{{- system_gap -}}
    {%- endif -%}
    {%- if message['role'] == 'assistant' and loop.last -%}{{- before_last_answer -}}{%- endif -%}
    {{- message['content'] | trim if message['role'] in trimmed else message['content'] -}}
    {%- if message['role'] == 'assistant' and (loop.last or ends_every_answer) -%}{{- answer_end -}}{%- endif -%}
    {%- set state.before = message['role'] -%}
{%- endfor -%}
{%- if add_generation_prompt -%}
    {{- (between[state.before]['assistant'] + before_last_answer).rstrip(' ') -}}
{%- endif -%}
";

/// Returns the template that replaces the base model's, or `None` if that one suits the job.
pub(super) fn template(text: &TextSpec, base: &Base) -> Result<Option<String>, MergeError> {
    let settings = base.json(TOKENIZER_CONFIG)?;
    let published = match base.files.get(CHAT_TEMPLATE) {
        Some(path) => fs::read_to_string(path).map_err(ExportError::io(path))?,
        None => default_template(&settings["chat_template"]).unwrap_or_default().to_owned(),
    };
    if let Some((format, end)) = text.conversation.as_ref().zip(text.end.as_ref()) {
        let eos = &settings["eos_token"];
        let is_eos = eos == end.trim() || eos["content"] == end.trim();
        let writes_end =
            published.contains(end.trim()) || (is_eos && published.contains("eos_token"));
        // A base model writes `before_last_answer` itself, but the tuned model has always been given it.
        if !writes_end || format.replaces_generation_prompt || !format.before_last_answer.is_empty()
        {
            return Ok(Some(from_format(format, end)));
        }
    }
    let before_answer = match &text.conversation {
        Some(format) => format.after_user.assistant.as_deref(),
        None => text.prompt.as_deref(),
    };
    let Some(before_answer) = before_answer else { return Ok(None) };
    // The job was pinned with the fixed date.
    let mut template = published.replace(DATE_TEST, "false");
    // A space before the answer was learned as part of the answer's first token, so a prompt must not end with it. The
    // last characters show whether that space is the template's.
    let ending =
        &before_answer[before_answer.floor_char_boundary(before_answer.len().saturating_sub(3))..];
    if ending.ends_with(' ')
        && published.contains(ending)
        && published.contains("add_generation_prompt")
    {
        let body = template.strip_suffix('\n').unwrap_or(&template);
        template = format!("{{% set rendered %}}{body}{{% endset %}}{WITHOUT_LAST_SPACE}");
    }
    Ok((template != published).then_some(template))
}

/// Returns the only template in a tokenizer's settings, or the one named "default".
fn default_template(templates: &Value) -> Option<&str> {
    let named = || templates.as_array()?.iter().find(|one| one["name"] == "default");
    templates.as_str().or_else(|| named()?["template"].as_str())
}

/// Writes a job's format as a Jinja template. Jinja reads JSON's strings, lists and objects as literals.
fn from_format(format: &ChatFormat, end: &str) -> String {
    let between = json!({
        "start": format.start,
        ChatRole::System.name(): format.after_system,
        ChatRole::User.name(): format.after_user,
        ChatRole::Assistant.name(): format.after_assistant,
    });
    let variables = [
        ("between", between),
        ("before_last_answer", json!(format.before_last_answer)),
        ("answer_end", json!(end)),
        ("ends_every_answer", json!(!format.ends_only_last_answer)),
        ("system_gap", format.system_in_last_question.as_deref().map_or(json!(false), Value::from)),
        ("trimmed", json!(format.trimmed)),
    ];
    let lines = variables.map(|(name, value)| format!("{{%- set {name} = {value:#} -%}}\n"));
    lines.concat() + TEMPLATE
}
