//! `model.text_features`: what a head on a frozen encoder reads besides the encoder's own embedding. Trainers compute it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::family::{ModelSpec, check_bounded};
use crate::validation::{SpecError, require};

const MAX_BUCKETS: u32 = 16_384;

/// Hashed words beside the embedding, and more weight for the tokens that resemble the name of a class. Both depend on one
/// text and on public values only, and so cost no privacy.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TextFeatures {
    /// The number of inputs for words, at most 16,384. A token's bucket is its ID modulo this number.
    pub buckets: u32,
    /// The words' share of the squared norm of the head's input, from 0 to 1.
    pub word_share: f64,
    /// How strongly tokens that resemble the name of a class are favoured, from 0 to 50. With 0, the names are not read.
    pub name_focus: f64,
}

impl Default for TextFeatures {
    /// These values were chosen on the validation texts of MSHA's injury narratives, with MiniLM.
    fn default() -> Self {
        Self { buckets: 1024, word_share: 0.5, name_focus: 20.0 }
    }
}

impl TextFeatures {
    /// Returns the number of inputs of a head on an encoder of this `width`. With text features, it reads the
    /// `table_inputs` of `data.features`, then the embedding, and then the buckets.
    pub fn head_inputs(features: Option<Self>, width: u32, table_inputs: u64) -> u64 {
        let others = features.map_or(0, |own| table_inputs.saturating_add(own.buckets.into()));
        others.saturating_add(width.into())
    }

    pub(in crate::family) fn check(
        features: Option<Self>,
        is_text_head: bool,
    ) -> Result<(), SpecError> {
        let Some(Self { buckets, word_share, name_focus }) = features else { return Ok(()) };
        let problem = "applies only to a classifier of single texts with model.lora.layers = 0: remove it. Adapters \
            read no other columns and learn one target, so name their text with --keep instead of --text";
        require(is_text_head, "model.text_features", problem)?;
        check_bounded("model.text_features.buckets", buckets, MAX_BUCKETS)?;
        require(
            (0.0..=1.0).contains(&word_share),
            "model.text_features.word_share",
            "must be between 0 and 1",
        )?;
        require(
            (0.0..=50.0).contains(&name_focus),
            "model.text_features.name_focus",
            "must be between 0 and 50",
        )
    }
}

/// The largest output of an encoder for one text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StateShape {
    /// The most tokens that the encoder reads at once.
    pub positions: u32,
    /// The number of values for each token.
    pub width: u32,
}

impl ModelSpec {
    /// Returns the setting `text_features`.
    pub fn text_features(&self) -> Option<TextFeatures> {
        match self {
            Self::Encoder(model) => model.text_features,
            Self::Transformers(model) => model.text_features,
            _ => None,
        }
    }

    /// Returns the setting `text_features`, if the model may have it.
    pub fn text_features_mut(&mut self) -> Option<&mut Option<TextFeatures>> {
        match self {
            Self::Encoder(model) if model.is_text_head() => Some(&mut model.text_features),
            Self::Transformers(model) if model.is_text_head() => Some(&mut model.text_features),
            _ => None,
        }
    }

    /// Returns the number of the head's inputs that come from the encoder; 0 without `text_features`.
    pub fn text_feature_width(&self) -> usize {
        let parts = self.text_features().zip(self.state_shape());
        parts.map_or(0, |(features, shape)| features.buckets as usize + shape.width as usize)
    }

    /// Returns the shape of the encoder's output, if the model may have `text_features`.
    pub fn state_shape(&self) -> Option<StateShape> {
        match self {
            Self::Encoder(model) if model.is_text_head() => {
                Some(StateShape { positions: model.positions, width: model.width })
            }
            Self::Transformers(model) if model.is_text_head() => {
                let base = &model.resolved.architecture;
                Some(StateShape { positions: base.positions, width: base.width })
            }
            _ => None,
        }
    }
}
