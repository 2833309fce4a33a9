//! Compares the clipped gradients of every operation that has parameters, alone and in the predefined networks, with
//! those of a naive loop that runs autograd on one record at a time.

use tch::{Kind, Tensor};

use super::networks;
use super::{KINDS, Net, assert_matches_naive, clipped_tensor_sum, indices, sine_loss, values};
use crate::private::nn::Linear;
use crate::private::{Geometry, Init, Parameters, Tape};

#[test]
fn linear_over_rows_matches_the_naive_loop() {
    for kind in KINDS {
        for bias in [true, false] {
            let mut p = Parameters::new(kind, 1);
            let layer = Linear::new(&mut p, "l", 7, 5, bias).unwrap();
            let network =
                Net(|t: &mut Tape<'_>, x: &[Tensor]| Ok(sine_loss(&layer.forward(t, &x[0])?)));
            assert_matches_naive(&network, &p, &[values(&[6, 7], 2, kind)]);
        }
    }
}

#[test]
fn linear_over_sequences_matches_the_naive_loop() {
    for kind in KINDS {
        // The last input shape has two position dimensions.
        for (inputs, outputs, shape) in
            [(12, 9, vec![6, 5, 12]), (3, 4, vec![6, 5, 3]), (12, 9, vec![6, 2, 3, 12])]
        {
            let mut p = Parameters::new(kind, 1);
            let layer = Linear::new(&mut p, "l", inputs, outputs, true).unwrap();
            let network =
                Net(|t: &mut Tape<'_>, x: &[Tensor]| Ok(sine_loss(&layer.forward(t, &x[0])?)));
            assert_matches_naive(&network, &p, &[values(&shape, 2, kind)]);
        }
    }
}

#[test]
fn stacked_convolutions_match_the_naive_loop() {
    for kind in KINDS {
        for (stride, padding) in [(1, 0), (2, 1)] {
            let mut p = Parameters::new(kind, 1);
            let geometry = Geometry { stride, padding };
            let w1 = p.add("w1", &[3, 2, 3, 3], Init::Uniform(0.5)).unwrap();
            let b1 = p.add("b1", &[3], Init::Uniform(0.5)).unwrap();
            let w2 = p.add("w2", &[4, 3, 2, 2], Init::Uniform(0.5)).unwrap();
            let b2 = p.add("b2", &[4], Init::Uniform(0.5)).unwrap();
            let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
                let value = t.conv2d(&x[0], w1, Some(b1), geometry)?.tanh();
                Ok(sine_loss(&t.conv2d(&value, w2, Some(b2), geometry)?))
            });
            assert_matches_naive(&network, &p, &[values(&[5, 2, 7, 6], 2, kind)]);
        }
    }
}

#[test]
fn embedding_with_repeated_indices_matches_the_naive_loop() {
    for kind in KINDS {
        let mut p = Parameters::new(kind, 1);
        let table = p.add("table", &[4, 3], Init::Uniform(1.0)).unwrap();
        let network =
            Net(|t: &mut Tape<'_>, x: &[Tensor]| Ok(sine_loss(&t.embedding(&x[0], table)?)));
        // Each record has nine indices into a table of four embeddings, so every record repeats an index.
        assert_matches_naive(&network, &p, &[indices(&[6, 9], 4, 2)]);
        assert_matches_naive(&network, &p, &[indices(&[6], 4, 2)]);
    }
}

#[test]
fn layer_and_rms_norm_match_the_naive_loop() {
    for kind in KINDS {
        let mut p = Parameters::new(kind, 1);
        let weight = p.add("w", &[5], Init::Uniform(1.0)).unwrap();
        let bias = p.add("b", &[5], Init::Uniform(1.0)).unwrap();
        let scale = p.add("s", &[5], Init::Uniform(1.0)).unwrap();
        let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
            let value = t.layer_norm(&x[0], weight, Some(bias), 1e-5)?.tanh();
            Ok(sine_loss(&t.rms_norm(&value, scale, 1e-6)?))
        });
        assert_matches_naive(&network, &p, &[values(&[6, 4, 5], 2, kind)]);
        assert_matches_naive(&network, &p, &[values(&[6, 5], 3, kind)]);
    }
}

#[test]
fn lora_adapters_match_the_naive_loop() {
    for kind in KINDS {
        let mut p = Parameters::new(kind, 1);
        let mut first = Linear::new(&mut p, "first", 6, 8, true).unwrap();
        let mut second = Linear::new(&mut p, "second", 8, 7, true).unwrap();
        first.adapt(&mut p, "first", 2, 4.0).unwrap();
        second.adapt(&mut p, "second", 3, 3.0).unwrap();
        // The LoRA matrix B starts at zero. Give it nonzero values, because the matrix A would otherwise have no
        // gradient.
        for b in [first.lora.as_ref().unwrap().b, second.lora.as_ref().unwrap().b] {
            let size = p.value(b).unwrap().size();
            p.set(b, &values(&size, 9, kind)).unwrap();
        }
        // Only the adapters are trainable, and each has `rank * (inputs + outputs)` parameters.
        assert_eq!(p.dimension(), 2 * (6 + 8) + 3 * (8 + 7));
        let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
            let value = first.forward(t, &x[0])?.tanh();
            Ok(sine_loss(&second.forward(t, &value)?))
        });
        assert_matches_naive(&network, &p, &[values(&[6, 4, 6], 2, kind)]);
        assert_matches_naive(&network, &p, &[values(&[6, 6], 2, kind)]);
    }
}

#[test]
fn frozen_parameters_have_no_gradient_and_frozen_lower_layers_are_not_tracked() {
    let mut p = Parameters::new(Kind::Double, 1);
    let first = Linear::new(&mut p, "first", 6, 8, true).unwrap();
    p.freeze_all();
    let second = Linear::new(&mut p, "second", 8, 7, true).unwrap();
    p.freeze(second.bias.unwrap());
    let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        let value = first.forward(t, &x[0])?.tanh();
        // The frozen layer's output needs no gradient. The assertion exempts only the naive loop's tape, which is
        // recognised by its single autograd leaf, the second layer's weight.
        assert!(!value.requires_grad() || t.leaves().len() == 1);
        Ok(sine_loss(&second.forward(t, &value)?))
    });
    assert_matches_naive(&network, &p, &[values(&[6, 6], 2, Kind::Double)]);
}

#[test]
fn gradients_of_a_layer_used_twice_are_summed_before_clipping() {
    for kind in KINDS {
        let mut p = Parameters::new(kind, 1);
        let layer = Linear::new(&mut p, "l", 6, 6, true).unwrap();
        let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
            let value = layer.forward(t, &x[0])?.tanh();
            Ok(sine_loss(&layer.forward(t, &value)?))
        });
        assert_matches_naive(&network, &p, &[values(&[6, 6], 2, kind)]);
        assert_matches_naive(&network, &p, &[values(&[6, 4, 6], 2, kind)]);
    }
}

#[test]
fn tied_embedding_norm_includes_cross_terms() {
    for kind in KINDS {
        for (tokens, width) in [(11, 6), (3, 2)] {
            let mut p = Parameters::new(kind, 1);
            let table = p.add("table", &[tokens, width], Init::Uniform(1.0)).unwrap();
            let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
                let value = t.embedding(&x[0], table)?;
                Ok(sine_loss(&t.linear(&value, table, None)?))
            });
            assert_matches_naive(&network, &p, &[indices(&[6, 5], tokens, 2)]);
        }
    }
}

#[test]
fn whole_networks_have_the_gradients_of_a_naive_loop() {
    let labels = indices(&[5], 10, 3);
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::cnn(&mut p).unwrap();
    assert_eq!(p.dimension(), 26_010);
    assert_matches_naive(&network, &p, &[values(&[5, 1, 28, 28], 2, Kind::Float), labels.copy()]);
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::mlp(&mut p, &[20, 16, 16, 10]).unwrap();
    assert_matches_naive(&network, &p, &[values(&[5, 20], 2, Kind::Float), labels.copy()]);
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::embedding_classifier(&mut p, 50, 16, 24, 10).unwrap();
    assert_matches_naive(&network, &p, &[indices(&[5, 12], 50, 2), labels]);
}

#[test]
fn row_mixing_empty_microbatch_and_frozen_network_are_refused() {
    let mut p = Parameters::new(Kind::Float, 1);
    let layer = Linear::new(&mut p, "l", 6, 6, true).unwrap();
    let inputs = [values(&[4, 6], 2, Kind::Float)];
    let sum = |network: &dyn crate::private::Network, p: &Parameters, microbatch| {
        clipped_tensor_sum(network, p, (&inputs, None), 1.0, microbatch)
            .map(drop)
            .map_err(|e| e.to_string())
    };
    // This network averages over rows, so it has no per-row loss.
    let mean = Net(|t: &mut Tape<'_>, x: &[Tensor]| Ok(layer.forward(t, &x[0])?.mean(None)));
    assert!(sum(&mean, &p, 4).unwrap_err().contains("the losses have the shape"));
    // This network moves the rows to another dimension before a linear layer.
    let moved = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        Ok(sine_loss(&layer.forward(t, &x[0].unsqueeze(0))?.squeeze_dim(0)))
    });
    assert!(sum(&moved, &p, 4).unwrap_err().contains("the first dimension must be the batch size"));
    let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| Ok(sine_loss(&layer.forward(t, &x[0])?)));
    sum(&network, &p, 4).unwrap();
    assert!(sum(&network, &p, 0).is_err());
    p.freeze_all();
    assert!(sum(&network, &p, 4).unwrap_err().contains("no trainable parameter"));
}
