//! The layout of an encoder whose weights are all trained. Tensors are named as in Hugging Face's `BertForMaskedLM` and
//! `BertForSequenceClassification`, but the layout has no pooler layer.
//!
//! The output projection for masked tokens is tied to the word embedding.

use serde_json::{Value, json};

use super::{ENCODER_EPSILON, Encoder};
use crate::family::layout::{Initial, ParameterLayout};

/// Counts the parameters with a classification head of `logits` outputs, or with the masked-token head if `logits` is
/// `None`. Returns `None` on overflow.
pub(super) fn parameters(encoder: &Encoder, logits: Option<u64>) -> Option<u64> {
    let Encoder { layers, width, hidden, vocabulary, positions, .. } = *encoder;
    let [layers, width, hidden, vocabulary, positions] =
        [layers, width, hidden, vocabulary, positions].map(u128::from);
    // The extra rows are two token types, and the layer normalisation's weight and bias.
    let embeddings = (vocabulary + positions + 2 + 2) * width;
    // `9 * width` covers five biases and two layer normalisations.
    let block = 4 * width * width + 2 * width * hidden + 9 * width + hidden;
    let head = match logits {
        Some(logits) => u128::from(logits) * (width + 1),
        // The masked-token head has one bias per vocabulary entry, a dense layer with its bias, and a layer
        // normalisation.
        None => vocabulary + width * width + 3 * width,
    };
    u64::try_from(embeddings + layers * block + head).ok()
}

/// Lays out the encoder with a classification head, or with the masked-token head if `logits` is `None`.
///
/// Initial weights are uniform between `-1 / sqrt(fan_in)` and `1 / sqrt(fan_in)`, which at width 768 approximates
/// BERT's standard deviation of 0.02. Biases start at zero.
pub(super) fn layout(encoder: &Encoder, logits: Option<usize>) -> ParameterLayout {
    let mut layout = ParameterLayout::empty();
    let (width, hidden) = (encoder.width as usize, encoder.hidden as usize);
    for (part, rows) in [
        ("word", encoder.vocabulary as usize),
        ("position", encoder.positions as usize),
        ("token_type", 2),
    ] {
        let name = format!("bert.embeddings.{part}_embeddings.weight");
        layout.push(name, vec![rows, width], width, Initial::Uniform);
    }
    push_layer_norm(&mut layout, "bert.embeddings", width);
    for i in 0..encoder.layers {
        let name = |part: &str| format!("bert.encoder.layer.{i}.{part}");
        for part in ["query", "key", "value"] {
            push_linear(&mut layout, &name(&format!("attention.self.{part}")), width, width);
        }
        push_linear(&mut layout, &name("attention.output.dense"), width, width);
        push_layer_norm(&mut layout, &name("attention.output"), width);
        push_linear(&mut layout, &name("intermediate.dense"), width, hidden);
        push_linear(&mut layout, &name("output.dense"), hidden, width);
        push_layer_norm(&mut layout, &name("output"), width);
    }
    match logits {
        Some(logits) => push_linear(&mut layout, "classifier", width, logits),
        None => {
            let tokens = vec![encoder.vocabulary as usize];
            layout.push("cls.predictions.bias".into(), tokens, width, Initial::Constant(0.0));
            push_linear(&mut layout, "cls.predictions.transform.dense", width, width);
            push_layer_norm(&mut layout, "cls.predictions.transform", width);
        }
    }
    layout
}

fn push_linear(layout: &mut ParameterLayout, name: &str, inputs: usize, outputs: usize) {
    layout.push_linear(name, inputs, outputs, Initial::Constant(0.0));
}

fn push_layer_norm(layout: &mut ParameterLayout, name: &str, width: usize) {
    layout.push(format!("{name}.LayerNorm.weight"), vec![width], width, Initial::Constant(1.0));
    layout.push(format!("{name}.LayerNorm.bias"), vec![width], width, Initial::Constant(0.0));
}

/// Returns the `config.json` for transformers. A classifier is declared as `BertModel`, because no transformers class
/// has a mean-pooling head.
pub(super) fn config(encoder: &Encoder) -> Value {
    let class = if encoder.masking.is_some() { "BertForMaskedLM" } else { "BertModel" };
    json!({
        "architectures": [class],
        "model_type": "bert",
        "hidden_size": encoder.width,
        "intermediate_size": encoder.hidden,
        "num_hidden_layers": encoder.layers,
        "num_attention_heads": encoder.heads,
        "hidden_act": "gelu",
        "max_position_embeddings": encoder.positions,
        "type_vocab_size": 2,
        "vocab_size": encoder.vocabulary,
        "layer_norm_eps": ENCODER_EPSILON,
        "hidden_dropout_prob": 0.0,
        "attention_probs_dropout_prob": 0.0,
        "tie_word_embeddings": true,
        "torch_dtype": "float32",
        // No padding token is needed, because the attention mask marks the end of a text.
        "pad_token_id": null,
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::encoder;
    use super::*;

    #[test]
    fn layout_has_hugging_face_names_and_the_expected_size() {
        for (masking, logits) in [(Some(0.15), None), (None, Some(1)), (None, Some(5))] {
            let model = encoder(masking);
            let layout = layout(&model, logits);
            let total = parameters(&model, logits.map(|logits| logits as u64));
            assert_eq!(total, Some(layout.total() as u64));
            let names: Vec<_> = layout.tensors().iter().map(|t| t.name.as_str()).collect();
            assert_eq!(names[0], "bert.embeddings.word_embeddings.weight");
            assert_eq!(names[4], "bert.embeddings.LayerNorm.bias");
            assert!(names.contains(&"bert.encoder.layer.1.attention.output.LayerNorm.weight"));
            assert_eq!(names.contains(&"cls.predictions.bias"), masking.is_some());
            assert_eq!(names.contains(&"classifier.weight"), masking.is_none());
            assert!(
                !names.contains(&"cls.predictions.decoder.weight"),
                "the output projection must share the word embedding's weights"
            );
            let values = layout.initial_parameters(1);
            for tensor in layout.tensors() {
                let tensor_values = &values[tensor.offset..tensor.offset + tensor.len()];
                let all_equal = |value: f32| tensor_values.iter().all(|v| *v == value);
                let is_initialised_correctly = match tensor.name.as_str() {
                    name if name.ends_with("LayerNorm.weight") => all_equal(1.0),
                    name if name.ends_with("bias") => all_equal(0.0),
                    // The bound is `1 / sqrt(fan_in)` for the smallest fan-in of 8, rounded up.
                    _ => !all_equal(0.0) && tensor_values.iter().all(|v| v.abs() <= 0.36),
                };
                assert!(is_initialised_correctly, "{}", tensor.name);
            }
        }
    }

    #[test]
    fn task_selects_the_transformers_class() {
        let bert = config(&encoder(Some(0.15)));
        assert_eq!(
            (&bert["architectures"][0], &bert["vocab_size"]),
            (&json!("BertForMaskedLM"), &json!(13))
        );
        assert_eq!(config(&encoder(None))["architectures"][0], "BertModel");
    }

    #[test]
    fn parameter_count_is_none_on_overflow() {
        let (max, small) = (u32::MAX, encoder(None));
        let wide = Encoder { layers: max, width: max, hidden: max, ..small.clone() };
        assert_eq!(parameters(&wide, None), None);
        assert_eq!(parameters(&small, Some(u64::MAX)), None);
    }
}
