//! The model card's entries for the base model and for the prompt that the adapters expect.

use serde::{Deserialize, Serialize};
use tributary_job::Job;
use tributary_job::family::Pooling;
use tributary_job::spec::{ChatRole, ModelSpec, TextSpec};
use tributary_render::Text;

/// A pretrained model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Base {
    /// Its name on the model hub, or its folder.
    pub name: String,
    /// Its commit on the hub.
    pub revision: Option<String>,
    /// Its licence, as the base model's own model card states it.
    pub licence: Option<String>,
    /// The prompt template used in training, with placeholders in braces: column names, or `{user}` for the user's
    /// message in a conversation.
    pub prompt: Option<String>,
    /// The terminator appended to each answer or text, if the job sets one.
    pub end: Option<String>,
    /// How an encoder's outputs become the head's input, if the job follows the base model's own files in this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooling: Option<String>,
}

/// Returns the name, commit and licence of a model's base.
pub(crate) fn base_origin(
    model: &ModelSpec,
) -> Option<(&String, &Option<String>, &Option<String>)> {
    match model {
        ModelSpec::Encoder(model) => {
            model.origin.as_ref().map(|origin| (&origin.name, &origin.revision, &origin.licence))
        }
        other => other.base_files().map(|base| (base.name, base.revision, base.licence)),
    }
}

impl Base {
    /// Returns `None` if the job has no base model or the job's manifest version is below 13.
    pub(super) fn from_job(job: &Job) -> Option<Self> {
        if !job.version().names_base() {
            return None;
        }
        let (name, revision, licence) = base_origin(&job.spec().model)?;
        let text = job.spec().data.text.as_ref();
        let (name, revision, licence) = (name.clone(), revision.clone(), licence.clone());
        Some(Self {
            name,
            revision,
            licence,
            prompt: text.and_then(prompt),
            end: text.and_then(|text| text.end.clone()),
            pooling: pooling(&job.spec().model),
        })
    }

    /// The rows of the card's section on the model.
    pub(super) fn facts(&self) -> [(&'static str, Text); 5] {
        let commit =
            self.revision.as_ref().map(|commit| format!(", commit {commit}")).unwrap_or_default();
        // Quote the text as a JSON string, so that its line feeds are visible.
        let quoted = |text: &Option<String>| {
            Text::from(
                text.as_deref()
                    .map(|text| serde_json::Value::from(text).to_string())
                    .unwrap_or_default(),
            )
        };
        [
            ("base model", Text::from(format!("{}{commit}", self.name))),
            ("licence of the base", Text::from(self.licence.as_deref().unwrap_or("not stated"))),
            ("prompt", quoted(&self.prompt)),
            ("texts end with", quoted(&self.end)),
            ("pooling", Text::from(self.pooling.clone().unwrap_or_default())),
        ]
    }
}

fn pooling(model: &ModelSpec) -> Option<String> {
    if let Some(features) = model.text_features() {
        return Some(format!(
            "the embedding and {} buckets of hashed words; the manual's page \"Text features\" has a script that computes them",
            features.buckets
        ));
    }
    let pooled = match model.pooling() {
        Pooling::Mean if !model.normalises_embeddings() => return None,
        Pooling::Mean => "the mean over all tokens",
        Pooling::First => "the first token",
    };
    let scaled = model.head_input_norm().map(|norm| format!(", scaled to the L2 norm {norm}"));
    Some(format!("{pooled}{}", scaled.unwrap_or_default()))
}

/// Returns the job's prompt template. For a job on conversations, returns the formatted text that precedes the answer
/// to a single user message.
fn prompt(text: &TextSpec) -> Option<String> {
    if text.prefix.is_some() || text.pair_prefix.is_some() {
        let texts = [(&text.prefix, Some(&text.column)), (&text.pair_prefix, text.pair.as_ref())];
        let texts = texts.into_iter().filter_map(|(prefix, column)| {
            Some(format!("{}{{{}}}", prefix.as_deref().unwrap_or_default(), column?))
        });
        return Some(texts.collect::<Vec<_>>().join(" and "));
    }
    let Some(format) = &text.conversation else { return text.prompt.clone() };
    let parts = format.parts(&[(ChatRole::User, "{user}"), (ChatRole::Assistant, "")], "")?;
    Some(parts.iter().map(|part| part.text).collect())
}
