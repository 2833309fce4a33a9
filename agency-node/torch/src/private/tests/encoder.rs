//! Tests of encoders for classification and masked language modelling, with either all parameters or only adapters and
//! a head being trainable. The *naive loop* is the reference, which computes and clips each privacy unit's gradient
//! separately.

use tch::{Kind, Tensor};
use tributary_job::family::EncoderKind;

use super::{KINDS, assert_matches_naive, assert_matches_naive_by_person, indices, values};
use crate::private::encoder::{Encoder, EncoderOptions};
use crate::private::masked::MaskedEncoder;
use crate::private::nn::{Linear, label_loss};
use crate::private::{Network, Parameters, PerSampleError, Tape};

const OPTIONS: EncoderOptions = EncoderOptions {
    kind: EncoderKind::Bert,
    tokens: 13,
    positions: 7,
    layers: 2,
    width: 8,
    heads: 2,
    hidden: 12,
};

/// An encoder with a classification head, whose input is the mean of the encoder's outputs over a text's tokens.
struct Classifier {
    encoder: Encoder,
    head: Linear,
}

impl Classifier {
    fn logits(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        let value = self.encoder.forward_until(tape, tokens, 0)?;
        let mean = self.encoder.pooled_from(
            tape,
            value,
            tokens,
            (0, tributary_job::family::Pooling::Mean),
        )?;
        self.head.forward(tape, &mean)
    }
}

impl Network for Classifier {
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        label_loss(&self.logits(tape, &inputs[0])?, &inputs[1])
    }
}

fn classifier(kind: Kind, outputs: i64) -> (Parameters, Classifier) {
    let mut p = Parameters::new(kind, 1);
    let encoder = Encoder::new(&mut p, OPTIONS).unwrap();
    let head = Linear::new(&mut p, "classifier", 8, outputs, true).unwrap();
    (p, Classifier { encoder, head })
}

/// Returns texts of one to six tokens, padded with -1.
fn texts(rows: i64) -> Tensor {
    let tokens = indices(&[rows, 6], 13, 2);
    for row in 0..rows {
        let _ = tokens.select(0, row).narrow(0, 6 - row % 6, row % 6).fill_(-1);
    }
    tokens
}

#[test]
fn encoder_with_all_parameters_trainable_matches_the_naive_loop() {
    for kind in KINDS {
        for outputs in [1, 3] {
            let (p, network) = classifier(kind, outputs);
            assert_matches_naive(&network, &p, &[texts(6), indices(&[6], outputs.max(2), 3)]);
        }
    }
}

#[test]
fn masked_model_with_tied_embeddings_matches_the_naive_loop() {
    for kind in KINDS {
        let mut p = Parameters::new(kind, 1);
        let network = MaskedEncoder::new(&mut p, OPTIONS).unwrap();
        // Each text has two masked positions. The loss ignores those with the target -100.
        let targets = indices(&[6, 2], 13, 4);
        let _ = targets.select(0, 1).narrow(0, 0, 1).fill_(-100);
        let _ = targets.select(0, 2).narrow(0, 1, 1).fill_(-100);
        // The inputs are the tokens, the masked positions and their targets. The second assertion groups the six texts
        // into persons of 2, 1 and 3 rows, and uses microbatch sizes 6 and 2.
        let inputs = [texts(6), indices(&[6, 2], 6, 3), targets];
        assert_matches_naive(&network, &p, &inputs);
        assert_matches_naive_by_person(&network, &p, &inputs, &[2, 1, 3], &[6, 2]);
    }
}

#[test]
fn encoder_adapters_match_the_naive_loop() {
    for kind in KINDS {
        let (mut p, mut network) = classifier(kind, 1);
        p.freeze_all();
        for (i, block) in network.encoder.blocks.iter_mut().enumerate() {
            for (part, linear) in [("query", &mut block.attention.query), ("up", &mut block.up)] {
                linear.adapt(&mut p, &format!("{i}.{part}"), 2, 4.0).unwrap();
                // LoRA's matrix B starts at zero, which would make the gradient of matrix A zero, so B gets nonzero
                // values.
                let b = linear.lora.as_ref().unwrap().b;
                let size = p.value(b).unwrap().size();
                p.set(b, &values(&size, 9, kind)).unwrap();
            }
        }
        network.head = Linear::new(&mut p, "head", 8, 1, true).unwrap();
        let inputs = [texts(6), indices(&[6], 2, 3)];
        assert_matches_naive(&network, &p, &inputs);
        assert_matches_naive_by_person(&network, &p, &inputs, &[2, 1, 3], &[6, 2]);
    }
}

#[test]
fn padding_has_no_effect_and_an_empty_text_has_zero_loss() {
    let (p, network) = classifier(Kind::Double, 1);
    let logits_of = |tokens: &Tensor| network.logits(&mut Tape::plain(&p), tokens).unwrap();
    let short = Tensor::from_slice(&[3i64, 7, 5]).view([1, 3]);
    let long = Tensor::from_slice(&[3i64, 7, 5, -1, -1, -1]).view([1, 6]);
    assert!(logits_of(&short).allclose(&logits_of(&long), 1e-12, 1e-12, false));
    let empty = Tensor::from_slice(&[-1i64; 6]).view([1, 6]);
    assert!(f64::try_from(logits_of(&empty).isfinite().all()).unwrap() == 1.0);
    // The empty text has the label -100, which the loss ignores.
    let inputs = [Tensor::cat(&[long, empty], 0), Tensor::from_slice(&[1i64, -100])];
    let losses = network.losses(&mut Tape::plain(&p), &inputs).unwrap();
    assert!(losses.double_value(&[0]) > 0.0 && losses.double_value(&[1]) == 0.0);
    let too_long = Tensor::from_slice(&[1i64; 8]).view([1, 8]);
    let error = network.logits(&mut Tape::plain(&p), &too_long).unwrap_err().to_string();
    assert!(error.contains("8 tokens, but the encoder has only 7 positions"), "{error}");
}
