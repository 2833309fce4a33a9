//! Compares the clipped gradients of transformer blocks with a naive autograd loop, covering causal and masked
//! attention, tied embeddings and adapters.

use tch::{Device, Kind, Tensor};

use super::{
    KINDS, Net, assert_matches_naive, assert_matches_naive_by_person, clipped_tensor_sum, distance,
    indices, norm, sine_loss, values,
};
use crate::private::nn::{Attention, AttentionOptions, BlockOptions, Rotary, cross_entropy};
use crate::private::{Network, Parameters, Tape, models};

const ATTENTION: AttentionOptions =
    AttentionOptions { width: 8, heads: 2, causal: true, bias: false, rotary_base: Some(10_000.0) };

#[test]
fn causal_and_masked_attention_match_the_naive_loop() {
    for kind in KINDS {
        for options in [
            ATTENTION,
            AttentionOptions { causal: false, bias: true, rotary_base: None, ..ATTENTION },
        ] {
            let mut p = Parameters::new(kind, 1);
            let layer = Attention::new(&mut p, "a", options).unwrap();
            let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
                let mask = (!options.causal).then(|| x[1].view([-1, 1, 1, 5]).gt(0));
                Ok(sine_loss(&layer.forward(t, &x[0], mask.as_ref())?))
            });
            // The first position of each row is never masked.
            let mask = indices(&[6, 5], 2, 5).index_fill(1, &Tensor::from_slice(&[0i64]), 1);
            assert_matches_naive(&network, &p, &[values(&[6, 5, 8], 2, kind), mask]);
        }
    }
}

#[test]
fn a_causal_position_does_not_see_later_ones_and_rotary_positions_are_relative() {
    let mut p = Parameters::new(Kind::Double, 1);
    let layer = Attention::new(&mut p, "a", ATTENTION).unwrap();
    let x = values(&[1, 5, 8], 2, Kind::Double);
    let changed = Tensor::cat(&[x.narrow(1, 0, 3), values(&[1, 2, 8], 3, Kind::Double)], 1);
    let attend = |x: &Tensor| layer.forward(&mut Tape::plain(&p), x, None).unwrap();
    let (a, b) = (attend(&x), attend(&changed));
    assert!(a.narrow(1, 0, 3).allclose(&b.narrow(1, 0, 3), 1e-12, 1e-12, false));
    assert!(!a.narrow(1, 3, 2).allclose(&b.narrow(1, 3, 2), 1e-3, 1e-3, false));
    // Dot products of rotated vectors depend only on the relative position.
    let rotary = Rotary::new(6, 4, 10_000.0, (Kind::Double, Device::Cpu)).unwrap();
    let (q, k) = (values(&[4], 4, Kind::Double), values(&[4], 5, Kind::Double));
    let rotated = |v: &Tensor| rotary.rotate(&v.expand([1, 1, 6, 4], false)).unwrap().view([6, 4]);
    let products = rotated(&q).matmul(&rotated(&k).tr());
    for distance in 0..4 {
        let diagonal = products.diagonal(distance, 0, 1);
        assert!(f64::try_from(diagonal.std(false)).unwrap() < 1e-12);
    }
    assert!((products.double_value(&[0, 0]) - products.double_value(&[0, 1])).abs() > 1e-3);
    assert!(Rotary::new(6, 3, 10_000.0, (Kind::Double, Device::Cpu)).is_err());
}

fn decoder(kind: Kind, rms: bool) -> (Parameters, models::Decoder) {
    let mut p = Parameters::new(kind, 1);
    // The block uses either RMS norm and a gated feed-forward layer, or layer norm and an ungated one, so two runs
    // cover both values of each option.
    let options = BlockOptions { attention: ATTENTION, hidden: 12, gated: rms, rms, eps: 1e-5 };
    let network = models::decoder(&mut p, 13, 2, options).unwrap();
    (p, network)
}

#[test]
fn decoder_with_tied_embeddings_matches_the_naive_loop() {
    for kind in KINDS {
        for rms in [true, false] {
            let (p, network) = decoder(kind, rms);
            assert_matches_naive(&network, &p, &[indices(&[5, 6], 13, 2), indices(&[5, 6], 13, 3)]);
        }
    }
}

#[test]
fn per_person_decoder_sums_with_padding_match_the_naive_loop() {
    let (p, network) = decoder(Kind::Float, true);
    let targets = indices(&[7, 6], 13, 3);
    // The target -100 marks padding. Every position of a row except the first may be padding.
    let padded = indices(&[7, 6], 2, 4).index_fill(1, &Tensor::from_slice(&[0i64]), 1).eq(0);
    let targets = targets.masked_fill(&padded, -100);
    let inputs = [indices(&[7, 6], 13, 2), targets];
    // Four persons have 2, 1, 3 and 1 rows. The last argument lists the microbatch sizes to test.
    assert_matches_naive_by_person(&network, &p, &inputs, &[2, 1, 3, 1], &[7, 3, 5]);
}

#[test]
fn decoder_adapters_match_the_naive_loop() {
    for kind in KINDS {
        let (mut p, mut network) = decoder(kind, true);
        p.freeze_all();
        for (i, block) in network.blocks.iter_mut().enumerate() {
            for (part, linear) in [
                ("q_proj", &mut block.attention.query),
                ("v_proj", &mut block.attention.value),
                ("down", &mut block.down),
            ] {
                linear.adapt(&mut p, &format!("{i}.{part}"), 2, 4.0).unwrap();
                let b = linear.lora.as_ref().unwrap().b;
                let size = p.value(b).unwrap().size();
                p.set(b, &values(&size, 9, kind)).unwrap();
            }
        }
        // Each of the 2 blocks has two adapters on 8 x 8 matrices and one on a 12 x 8 matrix. An adapter of rank 2 has
        // `2 * (inputs + outputs)` parameters.
        assert_eq!(p.dimension(), 2 * (2 * 2 * (8 + 8) + 2 * (12 + 8)));
        assert_matches_naive(&network, &p, &[indices(&[5, 6], 13, 2), indices(&[5, 6], 13, 3)]);
    }
}

#[test]
fn trained_tied_embeddings_with_adapters_match_the_naive_loop() {
    let (mut p, mut network) = decoder(Kind::Double, true);
    p.freeze_all();
    // Replace the frozen embedding table with a trainable one, and add an adapter.
    let table = p.add("table", &[13, 8], crate::private::Init::Uniform(0.5)).unwrap();
    network.table = table;
    network.blocks[0].attention.key.adapt(&mut p, "k", 2, 4.0).unwrap();
    let inputs = [indices(&[5, 6], 13, 2), indices(&[5, 6], 13, 3)];
    assert_matches_naive(&network, &p, &inputs);
    // The loss of a row is the sum over its positions.
    let losses = network.losses(&mut Tape::plain(&p), &inputs).unwrap();
    assert_eq!(losses.size(), [5]);
    let logits = values(&[2, 3, 4], 1, Kind::Double);
    let targets = Tensor::from_slice(&[0i64, -100, 2, 1, -100, -100]).view([2, 3]);
    let found = cross_entropy(&logits, &targets).unwrap();
    let wanted = logits.log_softmax(-1, None::<Kind>);
    // In row 1, only position 0 (with target 1) counts, because the target -100 marks padding.
    let wanted = -wanted.double_value(&[1, 0, 1]);
    assert!((found.double_value(&[1]) - wanted).abs() < 1e-12);
}

#[test]
fn bfloat16_products_change_the_clipped_sum_slightly() {
    let options =
        BlockOptions { attention: ATTENTION, hidden: 12, gated: true, rms: true, eps: 1e-5 };
    let inputs = [indices(&[6, 5], 11, 2), indices(&[6, 5], 11, 3)];
    let sum = |matmul_kind| {
        let mut p = Parameters::new(Kind::Float, 1).with_device(Device::Cpu, matmul_kind);
        let network = models::decoder(&mut p, 11, 2, options).unwrap();
        let sum = clipped_tensor_sum(&network, &p, (&inputs, None), 0.5, 4).unwrap();
        assert_eq!(sum.non_finite, 0);
        sum.sum
    };
    let (full, mixed) = (sum(Kind::Float), sum(Kind::BFloat16));
    let relative_error = distance(&full, &mixed) / norm(&full);
    assert!((1e-5..0.05).contains(&relative_error), "{relative_error}");
}
