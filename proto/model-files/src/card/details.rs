//! The model card's entries for the size of the whole model, its context, its privacy unit and the weight of agencies.
//!
//! Verification compares stored cards with this text, so its wording is frozen.

use serde::{Deserialize, Serialize};
use tributary_job::Job;
use tributary_job::family::Encoder;
use tributary_job::family::graph::TensorFile;
use tributary_job::family::pretrained::{DecoderKind, DecoderNetwork};
use tributary_job::spec::{DataSpec, ModelSpec, PrivacyMode};
use tributary_render::Text;

/// The facts that cards state from manifest version 16 on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Details {
    /// Number of the base model's frozen parameters, which is also the size of a merged language model.
    pub base_parameters: Option<u64>,
    /// The context length in training, in tokens.
    pub context: Option<u32>,
    /// The privacy unit in terms of the agencies' data; absent without differential privacy.
    pub privacy_unit: Option<String>,
    /// The job's `training.max_agency_weight`.
    pub max_agency_weight: Option<u64>,
    /// The tensors that a custom network started from, and their origin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starting_tensors: Option<String>,
}

impl Details {
    pub(super) fn from_job(job: &Job) -> Option<Self> {
        let spec = job.spec();
        job.version().states_model_details().then(|| Self {
            privacy_unit: describe_unit(spec.privacy.mode, &spec.data),
            max_agency_weight: spec.training.max_agency_weight,
            starting_tensors: spec.model.tensor_file().map(TensorFile::describe),
            ..Self::from_model(&spec.model, &spec.data)
        })
    }

    /// Returns the facts that a model file alone shows.
    pub(crate) fn from_model(model: &ModelSpec, data: &DataSpec) -> Self {
        let context = data.text.as_ref().map(|text| text.context);
        Self { base_parameters: count_base(model), context, ..Self::default() }
    }

    /// Describes the size of a model with so many trained parameters.
    pub(crate) fn describe_size(&self, trained: u64) -> String {
        match self.base_parameters {
            Some(base) => format!("{base} parameters in the base and {trained} trained ones"),
            None => format!("{trained} parameters"),
        }
    }

    /// The rows of the card's section on the model.
    pub(crate) fn facts(&self) -> [(&'static str, Text); 4] {
        let weight = self
            .max_agency_weight
            .map(|limit| format!("at most that of {limit} records (max_agency_weight)"));
        let facts = [
            ("context", self.context.map(|tokens| format!("{tokens} tokens"))),
            ("privacy unit", self.privacy_unit.clone()),
            ("weight of an agency", weight),
            ("starts from", self.starting_tensors.clone()),
        ];
        facts.map(|(name, text)| (name, Text::from(text.unwrap_or_default())))
    }
}

fn describe_unit(mode: PrivacyMode, data: &DataSpec) -> Option<String> {
    let unit = super::unit(mode, data.person_column.is_some());
    let extent = match (mode, &data.person_column, &data.text) {
        (PrivacyMode::None, ..) => return None,
        (PrivacyMode::Silo, ..) => "all of its records".to_owned(),
        (_, Some(column), _) if mode != PrivacyMode::Record => {
            format!("all rows at one agency with the same value of {column}")
        }
        (.., Some(text)) if text.conversation.is_some() => "one whole conversation".to_owned(),
        _ if data.has_documents() => "one whole text or file, however long".to_owned(),
        _ => "one row or file".to_owned(),
    };
    Some(format!("{unit}: {extent}"))
}

fn count_base(model: &ModelSpec) -> Option<u64> {
    match model {
        ModelSpec::Pretrained(model) => count_decoder(&model.resolved.network),
        ModelSpec::Transformers(model) => Some(model.resolved.architecture.parameters),
        ModelSpec::Encoder(model) if model.lora.is_some() => {
            // Without adapters and outputs, the family counts a BERT encoder, which has two token types.
            let bert = Encoder { lora: None, masking: None, ..model.clone() };
            let count = ModelSpec::Encoder(bert).parameters(0, 0)?;
            let rows = i64::from(model.kind.token_types() + model.kind.skipped_positions()) - 2;
            count.checked_add_signed(rows * i64::from(model.width))
        }
        ModelSpec::Graph(model) => {
            let frozen = model.base.as_ref()?.frozen.iter();
            let sizes = frozen.map(|tensor| {
                tensor.shape.iter().fold(1, |size: u64, side| size.saturating_mul(u64::from(*side)))
            });
            sizes.reduce(u64::saturating_add)
        }
        _ => None,
    }
}

/// Counts exactly. [`DecoderNetwork::parameter_count`] is an estimate, on which released limits depend.
fn count_decoder(network: &DecoderNetwork) -> Option<u64> {
    let [width, hidden, head] = [network.width, network.hidden, network.head_width].map(u128::from);
    let [queries, keys] =
        [network.heads, network.key_value_heads].map(|heads| u128::from(heads) * head);
    let attention = 2 * width * (queries + keys);
    let (block, outside_blocks) = match network.kind {
        DecoderKind::Gpt2 => {
            let biases_and_norms = 9 * width + hidden;
            (
                attention + 2 * width * hidden + biases_and_norms,
                (u128::from(network.positions) + 2) * width,
            )
        }
        DecoderKind::Llama => {
            let biases = u128::from(network.query_bias) * (queries + 2 * keys)
                + u128::from(network.output_bias) * width
                + u128::from(network.hidden_bias) * (2 * hidden + width);
            let norms = 2 * width + u128::from(network.head_norm) * 2 * head;
            (attention + 3 * width * hidden + biases + norms, width)
        }
    };
    let embeddings = u128::from(network.vocabulary) * width * if network.tied { 1 } else { 2 };
    let blocks = block.checked_mul(network.layers.into())?;
    u64::try_from(blocks.checked_add(outside_blocks + embeddings)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoders_have_their_published_sizes() {
        let common = DecoderNetwork {
            head_width: 64,
            positions: 1024,
            tied: true,
            ..DecoderNetwork::default()
        };
        // SmolLM2-135M, Qwen2.5-0.5B and GPT-2.
        for (kind, query_bias, sizes, count) in [
            (DecoderKind::Llama, false, [30, 576, 9, 3, 1536, 49_152], 134_515_008),
            (DecoderKind::Llama, true, [24, 896, 14, 2, 4864, 151_936], 494_032_768),
            (DecoderKind::Gpt2, true, [12, 768, 12, 12, 3072, 50_257], 124_439_808),
        ] {
            let [layers, width, heads, key_value_heads, hidden, vocabulary] = sizes;
            let network = DecoderNetwork {
                kind,
                layers,
                width,
                heads,
                key_value_heads,
                hidden,
                vocabulary,
                query_bias,
                ..common.clone()
            };
            assert_eq!(count_decoder(&network), Some(count));
        }
    }
}
