//! Differences between BERT and other pretrained encoders, such as tensor names and normalisation epsilon.
//!
//! The code uses BERT's names throughout; [`EncoderKind::name`] translates them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The architecture and tensor naming of a pretrained encoder.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EncoderKind {
    /// As BERT (Devlin et al. 2019). MiniLM, E5 and BGE are of this kind.
    #[default]
    Bert,
    /// As RoBERTa (Liu et al. 2019): position indices start after the ID of the padding token. XLM-RoBERTa is of this
    /// kind.
    Roberta,
    /// As DistilBERT (Sanh et al. 2019): no token type embeddings, and different tensor names.
    Distilbert,
}

/// Pairs of a fragment of a BERT name and its DistilBERT equivalent. A BERT fragment must be listed before any shorter
/// one that it contains, because the replacements are applied in order.
const DISTILBERT_RENAMES: [(&str, &str); 9] = [
    ("encoder.layer.", "transformer.layer."),
    ("attention.output.LayerNorm", "sa_layer_norm"),
    ("attention.output.dense", "attention.out_lin"),
    ("attention.self.query", "attention.q_lin"),
    ("attention.self.key", "attention.k_lin"),
    ("attention.self.value", "attention.v_lin"),
    ("intermediate.dense", "ffn.lin1"),
    ("output.LayerNorm", "output_layer_norm"),
    ("output.dense", "ffn.lin2"),
];

impl EncoderKind {
    /// Whether the architecture is BERT.
    pub fn is_bert(&self) -> bool {
        *self == Self::Bert
    }

    /// Translates a BERT tensor or layer name to this architecture.
    pub fn name(self, bert: &str) -> String {
        match self {
            Self::Bert | Self::Roberta => bert.to_owned(),
            Self::Distilbert => {
                DISTILBERT_RENAMES.iter().fold(bert.to_owned(), |name, (bert_part, distilbert)| {
                    name.replace(bert_part, distilbert)
                })
            }
        }
    }

    /// Returns the prefix of the encoder's tensor names when the encoder is part of a larger model.
    pub fn name_prefix(self) -> &'static str {
        match self {
            Self::Bert => "bert.",
            Self::Roberta => "roberta.",
            Self::Distilbert => "distilbert.",
        }
    }

    /// Returns the layer normalisation epsilon.
    pub fn epsilon(self) -> f64 {
        match self {
            Self::Bert | Self::Distilbert => super::ENCODER_EPSILON,
            Self::Roberta => 1e-5,
        }
    }

    /// Returns the position index of a text's first token.
    pub fn skipped_positions(self) -> u32 {
        match self {
            Self::Bert | Self::Distilbert => 0,
            Self::Roberta => 2,
        }
    }

    /// Returns the number of token type embeddings. Texts always use the first.
    pub fn token_types(self) -> u32 {
        match self {
            Self::Bert => 2,
            Self::Roberta => 1,
            Self::Distilbert => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected names are those of `distilbert-base-uncased`.
    #[test]
    fn bert_names_translate_to_distilbert_names() {
        for (bert, distilbert) in [
            ("embeddings.LayerNorm.weight", "embeddings.LayerNorm.weight"),
            (
                "encoder.layer.3.attention.self.query.weight",
                "transformer.layer.3.attention.q_lin.weight",
            ),
            (
                "encoder.layer.3.attention.output.dense.bias",
                "transformer.layer.3.attention.out_lin.bias",
            ),
            (
                "encoder.layer.3.attention.output.LayerNorm.bias",
                "transformer.layer.3.sa_layer_norm.bias",
            ),
            ("encoder.layer.3.intermediate.dense.weight", "transformer.layer.3.ffn.lin1.weight"),
            ("encoder.layer.3.output.dense.weight", "transformer.layer.3.ffn.lin2.weight"),
            (
                "encoder.layer.3.output.LayerNorm.weight",
                "transformer.layer.3.output_layer_norm.weight",
            ),
        ] {
            assert_eq!(EncoderKind::Distilbert.name(bert), distilbert);
            assert_eq!(EncoderKind::Roberta.name(bert), bert);
        }
    }
}
