//! How an encoder's outputs for the tokens of a text become the input of a classification head.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::data::DEFAULT_EMBEDDING_NORM;
use crate::family::ModelSpec;

/// The way in which a text's embedding is computed from the encoder's outputs.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Pooling {
    /// The mean of the outputs for all tokens.
    #[default]
    Mean,
    /// The output for the first token, such as BERT's `[CLS]`.
    First,
}

impl Pooling {
    /// Returns whether the embedding is the mean, as in every job before manifest version 15.
    pub fn is_mean(&self) -> bool {
        *self == Self::Mean
    }
}

impl ModelSpec {
    /// Returns the setting `pooling`, which is the mean for a family without it.
    pub fn pooling(&self) -> Pooling {
        match self {
            Self::Encoder(model) => model.pooling,
            Self::Transformers(model) => model.pooling,
            _ => Pooling::Mean,
        }
    }

    /// Returns the setting `normalise`.
    pub fn normalises_embeddings(&self) -> bool {
        match self {
            Self::Encoder(model) => model.normalise,
            Self::Transformers(model) => model.normalise,
            _ => false,
        }
    }

    /// Returns the L2 norm to which an embedding is scaled before the head reads it, if it is scaled.
    pub fn head_input_norm(&self) -> Option<f64> {
        head_input_norm(self.embedding_norm(), self.normalises_embeddings())
    }

    /// Resets `pooling` and `normalise` to their defaults.
    pub(crate) fn reset_pooling(&mut self) {
        match self {
            Self::Encoder(model) => (model.pooling, model.normalise) = (Pooling::Mean, false),
            Self::Transformers(model) => (model.pooling, model.normalise) = (Pooling::Mean, false),
            _ => {}
        }
    }
}

/// Combines the settings `embedding_norm` and `normalise`. A linear head absorbs any constant factor, so normalised
/// embeddings get the norm that suits the default learning rates instead of 1.
pub(super) fn head_input_norm(embedding_norm: Option<f64>, normalise: bool) -> Option<f64> {
    embedding_norm.or(normalise.then_some(DEFAULT_EMBEDDING_NORM))
}
