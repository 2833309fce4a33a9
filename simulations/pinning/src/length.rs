//! Replaces a job file's `data.text.characters` by the context and the windows that the file omits. The values come from
//! `tributary_job::spec::text_length`; this module supplies the limits of the base.

use std::num::NonZeroU32;

use toml::{Table, Value};
use tributary_job::spec::text_length::{
    CHARACTERS_PER_TOKEN, TextKind, describe_cut, windows_per_unit,
};

/// How much text a base model reads at once.
#[derive(Debug, Clone, Copy)]
pub(super) struct BaseLimits {
    /// The most tokens that its architecture accepts.
    pub positions: Option<i64>,
    /// The most tokens that an encoder was published for.
    pub published: Option<i64>,
    /// Whether its tokens are single characters.
    pub has_alphabet: bool,
}

/// Completes the job, and notes if its texts do not fit. The job's parser reports invalid settings later.
pub(super) fn complete(
    job: &mut Table,
    base: BaseLimits,
    on_note: &mut dyn FnMut(&str),
) -> Result<(), String> {
    let has_windows = allow_windows(job, base).is_some();
    let mode = job.get("privacy").and_then(|privacy| privacy.get("mode")?.as_str());
    let has_persons = job.get("data").is_some_and(|data| data.get("person_column").is_some());
    let clips_units = mode == Some(if has_persons { "person" } else { "record" });
    let Some(data) = job.get_mut("data").and_then(Value::as_table_mut) else { return Ok(()) };
    let kind = text_kind(data);
    let Some(text) = data.get_mut("text").and_then(Value::as_table_mut) else { return Ok(()) };
    let characters = text.remove("characters").map(Value::try_into::<NonZeroU32>).transpose();
    let characters =
        characters.map_err(|_| "data.text.characters must be a positive whole number")?;
    let per_token = if base.has_alphabet { 1 } else { CHARACTERS_PER_TOKEN };
    let tokens = characters.map(|characters| characters.get().div_ceil(per_token));

    let wanted = tokens.map_or(kind.short_context(), |tokens| kind.context(tokens));
    let default =
        base.positions.into_iter().chain(base.published).fold(i64::from(wanted), i64::min);
    let context = text.entry("context").or_insert(default.into());
    let Ok(context) = context.clone().try_into::<NonZeroU32>().map(NonZeroU32::get) else {
        return Ok(());
    };
    if let Some(limit) = base.published.filter(|limit| i64::from(context) > *limit) {
        on_note(&format!(
            "data.text.context is {context}, but the encoder was published for {limit} tokens at most"
        ));
    }

    let Some(tokens) = tokens else { return Ok(()) };
    if kind == TextKind::Document && clips_units {
        let windows = windows_per_unit(tokens.div_ceil(context), has_persons);
        data.entry("max_windows_per_text").or_insert(windows.into());
    } else if kind != TextKind::Document
        && let Some(cut) = describe_cut(tokens, context)
    {
        let remedy = if base.positions == Some(context.into()) && !has_windows {
            "choose a base with a longer context"
        } else {
            "raise data.text.context, or split the records"
        };
        on_note(&format!("{cut} To read it whole, {remedy}."));
    }
    Ok(())
}

/// Gives a head on a frozen encoder text features if its context exceeds the encoder's, because they are computed in windows.
/// Returns `None` if the job cannot have them.
fn allow_windows(job: &mut Table, base: BaseLimits) -> Option<()> {
    let text = job.get("data")?.get("text")?;
    let context = text.get("context").and_then(Value::as_integer);
    let has_single_texts = text.get("pair").is_none() && !base.has_alphabet;
    let model = job.get_mut("model")?.as_table_mut()?;
    let is_text_head = has_single_texts && model.get("lora")?.get("layers")?.as_integer()? == 0;
    if is_text_head && context.zip(base.positions).is_some_and(|(context, limit)| context > limit) {
        model.entry("text_features").or_insert_with(|| Table::new().into());
    }
    is_text_head.then_some(())
}

fn text_kind(data: &Table) -> TextKind {
    let has = |key: &str| data.get("text").is_some_and(|text| text.get(key).is_some());
    if data.contains_key("label") {
        TextKind::Labelled
    } else if has("messages") || has("conversation") {
        TextKind::Conversation
    } else if has("prompt") {
        TextKind::Answer
    } else {
        TextKind::Document
    }
}
