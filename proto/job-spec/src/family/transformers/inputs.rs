//! Character and image inputs of a base model, and validation of a job's data against its task.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Task, Transformers};
use crate::data::{DataSpec, FeatureSpec, TextSpec, TokenizerSpec};
use crate::family::{check_bounded, check_no_text};
use crate::validation::{SpecError, require};

/// Largest side of an image that a base model may expect, in pixels.
const MAX_IMAGE_SIDE: u32 = 2048;

/// The base model's token IDs for a job whose tokens are characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Alphabet {
    /// The token ID for each character of `data.text.tokenizer.characters`, followed by the ID for all unlisted
    /// characters. An ID of -1 drops the character, such as white space in a protein sequence.
    pub tokens: Vec<i32>,
    /// The ID of the token that is inserted before each text.
    pub first: u32,
    /// The ID of the token that is appended to each text.
    pub last: u32,
}

/// The image size and normalisation that a base model expects.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pixels {
    /// The image height in pixels.
    pub height: u32,
    /// The image width in pixels.
    pub width: u32,
    /// The per-channel mean, which is subtracted from pixel values after they are scaled to between 0 and 1.
    pub mean: Vec<f64>,
    /// The per-channel standard deviation, by which pixel values are divided after `mean` is subtracted.
    pub std: Vec<f64>,
}

/// Checks that the data suits the model's task.
pub(super) fn check(model: &Transformers, data: &DataSpec) -> Result<(), SpecError> {
    let problem = "this base model was pinned for classification: set data.label, or rerun `tributary model pin` on the \
        unpinned job file";
    require(!model.task().has_head() || data.has_label(), "data.label", problem)?;
    let problem = "this base model was pinned to generate text: leave the label out, or rerun `tributary model pin` \
        on the unpinned job file";
    require(model.task().has_head() || !data.has_label(), "data.label", problem)?;
    if model.task() == Task::ImageClassification {
        return check_images(model, data);
    }
    require(model.image.is_none(), "model.image", "this base model reads texts, not images")?;
    let Some(text) = &data.text else {
        return Err(SpecError::new("data.text", "this base model reads text: specify the column"));
    };
    let problem = "an encoder-decoder learns the answer to a prompt: set `prompt` and `answer`. For whole texts or \
                   conversations choose a decoder";
    require(model.task() != Task::Seq2seq || text.has_answers(), "data.text", problem)?;
    check_tokens(model, text)
}

fn check_tokens(model: &Transformers, text: &TextSpec) -> Result<(), SpecError> {
    let (architecture, alphabet) = (&model.resolved.architecture, &model.resolved.alphabet);
    // An alphabet adds one token before and one after each text.
    let max_context = architecture.positions.saturating_sub(if alphabet.is_some() { 2 } else { 0 });
    let problem =
        format!("{} is too long: the base model reads {max_context} tokens at most", text.context);
    require(
        text.context <= max_context || model.text_features.is_some(),
        "data.text.context",
        problem,
    )?;
    let (tokens, base_vocabulary) = (text.tokenizer.vocabulary(), architecture.vocabulary);
    let Some(alphabet) = alphabet else {
        let problem = format!(
            "the tokenizer has {tokens} tokens, but the base model has embeddings for {base_vocabulary}: use the tokenizer.json that was \
            published with the model"
        );
        return require(tokens <= base_vocabulary, "data.text.tokenizer.vocabulary", problem);
    };
    let mut token_ids = alphabet.tokens.iter().map(|token| i64::from(*token));
    let fits = matches!(text.tokenizer, TokenizerSpec::Characters { .. })
        && model.task() == Task::TextClassification
        && alphabet.tokens.len() == tokens as usize
        && alphabet.first.max(alphabet.last) < base_vocabulary
        && token_ids.all(|token| (-1..i64::from(base_vocabulary)).contains(&token));
    let problem = "does not match the job's character tokenizer or the base model: rerun `tributary model pin` on the \
        unpinned job file";
    require(fits, "model.resolved.alphabet", problem)
}

fn check_images(model: &Transformers, data: &DataSpec) -> Result<(), SpecError> {
    check_no_text(data, &model.resolved.architecture.model_type, "the pixels of images")?;
    let problem =
        "this base model reads images: give their size, such as { height = 28, width = 28 }";
    let image = model.image.ok_or_else(|| SpecError::new("model.image", problem))?;
    let problem =
        "pixels must be features of kind \"block\" or \"array\", whose bounds scale them to [0, 1]";
    let has_pixels = |feature: &FeatureSpec| {
        matches!(feature, FeatureSpec::Block { .. } | FeatureSpec::Array { .. })
    };
    require(data.features.iter().all(has_pixels), "data.features", problem)?;
    let dimensions = [image.height, image.width, image.channels].map(u128::from);
    let (values, found) = (dimensions.iter().product::<u128>(), data.input_width() as u128);
    let problem = format!(
        "an image has {values} values, but the features have {found}: list every pixel, row by row, with its channels together"
    );
    require(values == found, "model.image", problem)?;
    let field = "model.resolved.pixels";
    let pixels =
        model.resolved.pixels.as_ref().ok_or_else(|| SpecError::new(field, "is missing"))?;
    check_bounded(field, pixels.height, MAX_IMAGE_SIDE)?;
    check_bounded(field, pixels.width, MAX_IMAGE_SIDE)?;
    let channels = pixels.mean.len();
    let is_usable = (1..=64).contains(&channels)
        && pixels.std.len() == channels
        && pixels.mean.iter().all(|mean| mean.is_finite())
        && pixels.std.iter().all(|std| std.is_finite() && *std > 0.0);
    require(is_usable, field, "needs a mean and a positive standard deviation for each channel")?;
    let problem =
        format!("the base model expects {channels} channels; images must have that many, or one");
    require([1, channels].contains(&(image.channels as usize)), "model.image", problem)
}
