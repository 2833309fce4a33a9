//! Tests of pretrained decoders: bfloat16 weight storage and batched losses.

use tch::{Device, Kind, Tensor};
use tributary_job::family::pretrained::DecoderNetwork;

use crate::private::pretrained::PretrainedDecoder;
use crate::private::{Parameters, Tape};

/// When matrix products use bfloat16, storing the weights in bfloat16 gives the same logits, bit for bit, as storing
/// them in f32, in about half the memory. The logits stay close to those of full precision.
#[test]
fn bfloat16_weight_storage_gives_identical_logits() {
    let config = serde_json::json!({
        "model_type": "llama", "hidden_size": 32, "num_attention_heads": 4, "num_key_value_heads": 2, "num_hidden_layers": 2,
        "intermediate_size": 48, "vocab_size": 29, "max_position_embeddings": 16, "rms_norm_eps": 1e-5, "hidden_act": "silu",
    });
    let network = DecoderNetwork::from_config(&config).unwrap();
    let build = |matmul_kind| {
        let mut parameters = Parameters::new(Kind::Float, 1).with_device(Device::Cpu, matmul_kind);
        let decoder = PretrainedDecoder::new(&mut parameters, &network).unwrap();
        let values: Vec<f32> =
            (0..parameters.dimension()).map(|i| 0.3 * (i as f32 * 0.37).sin()).collect();
        parameters.set_flat(&values).unwrap();
        parameters.freeze_all();
        (parameters, decoder)
    };
    let tokens = Tensor::from_slice(&[3i64, 1, 4, 1, 5, 9]).unsqueeze(0);
    let logits = |parameters: &Parameters, decoder: &PretrainedDecoder| {
        let mut tape = Tape::plain(parameters);
        let value = decoder.hidden_states(&mut tape, &tokens).unwrap();
        crate::tensors::to_f32(&decoder.project_to_logits(&mut tape, &value).unwrap()).unwrap()
    };
    let (full, decoder) = build(Kind::Float);
    let exact = logits(&full, &decoder);
    let (mut mixed, decoder) = build(Kind::BFloat16);
    let mixed_precision_logits = logits(&mixed, &decoder);
    let bytes = |parameters: &Parameters| -> usize {
        let size = |value: &Tensor| value.numel() * value.kind().elt_size_in_bytes();
        parameters.all().map(|(_, _, value)| size(value)).sum()
    };
    let before = bytes(&mixed);
    for weight_id in decoder.linear_weights() {
        mixed.cast_to_product_kind(weight_id).unwrap();
    }
    assert_eq!(logits(&mixed, &decoder), mixed_precision_logits);
    assert!(bytes(&mixed) < before * 6 / 10, "{} of {before}", bytes(&mixed));
    let largest = exact.iter().map(|v| v.abs()).fold(0.0, f32::max);
    let max_error =
        exact.iter().zip(&mixed_precision_logits).map(|(a, b)| (a - b).abs()).fold(0.0, f32::max);
    assert!(max_error > 0.0 && max_error < 0.05 * largest, "{max_error} of {largest}");
}

/// Covers several batches, several vocabulary chunks, and ties between logits (all logits are equal if `weight_scale`
/// is 0).
#[test]
fn batched_losses_equal_per_text_losses() {
    const CONTEXT: usize = 12;
    let llama = serde_json::json!({
        "model_type": "llama", "hidden_size": 32, "num_attention_heads": 4, "num_key_value_heads": 2, "num_hidden_layers": 2,
        "intermediate_size": 48, "vocab_size": 29, "max_position_embeddings": 16, "rms_norm_eps": 1e-5, "hidden_act": "silu",
    });
    let gpt2 = serde_json::json!({
        "model_type": "gpt2", "n_embd": 32, "n_head": 4, "n_layer": 2, "vocab_size": 29, "n_positions": 16,
        "layer_norm_epsilon": 1e-5, "activation_function": "gelu_new",
    });
    for (config, weight_scale) in [(&llama, 0.3), (&gpt2, 0.3), (&gpt2, 0.0)] {
        let mut parameters = Parameters::new(Kind::Float, 1);
        let decoder =
            PretrainedDecoder::new(&mut parameters, &DecoderNetwork::from_config(config).unwrap())
                .unwrap();
        let values: Vec<f32> = (0..parameters.dimension())
            .map(|i| weight_scale * ((i * i % 1009) as f32).sin())
            .collect();
        parameters.set_flat(&values).unwrap();
        parameters.freeze_all();
        let mut tape = Tape::plain(&parameters);
        let (mut tokens, mut targets, mut expected) = (Vec::new(), Vec::new(), Vec::new());
        // The positions that the loss covers. The fifth and sixth texts, which share a batch, have none.
        for (row, target_positions) in
            [0..12, 3..5, 0..1, 6..11, 0..0, 0..0, 2..9].into_iter().enumerate()
        {
            let text: Vec<i64> = (0..CONTEXT).map(|i| ((i * 7 + row * 3) % 29) as i64).collect();
            let value =
                decoder.hidden_states(&mut tape, &Tensor::from_slice(&text).unsqueeze(0)).unwrap();
            let log_probabilities = decoder
                .project_to_logits(&mut tape, &value)
                .unwrap()
                .squeeze_dim(0)
                .log_softmax(1, Kind::Double);
            let (mut nats, mut correct_count) = (0.0, 0);
            for position in 0..CONTEXT as i64 {
                let best = log_probabilities.get(position).argmax(0, false).int64_value(&[]);
                let target =
                    if position % 2 == 0 { best } else { (position * 5 + row as i64) % 29 };
                let is_target = target_positions.contains(&position);
                // As in PyTorch, a target of -100 excludes the position from the loss.
                targets.push(if is_target { target } else { -100 });
                if is_target {
                    nats -= log_probabilities.double_value(&[position, target]);
                    correct_count += u64::from(target == best);
                }
            }
            tokens.extend(text);
            expected.push((nats, target_positions.count() as u64, correct_count));
        }
        let [tokens, targets] =
            [tokens, targets].map(|all| Tensor::from_slice(&all).view([-1, CONTEXT as i64]));
        let found = decoder.losses(&mut tape, &tokens, &targets).unwrap();
        assert_eq!(found.len(), expected.len());
        for (found, (nats, tokens, correct_count)) in found.iter().zip(expected) {
            assert_eq!(
                (found.tokens, found.correct),
                (tokens, correct_count),
                "{config} {weight_scale}"
            );
            assert!((found.nats - nats).abs() < 1e-4, "{} {nats}", found.nats);
        }
    }
}
