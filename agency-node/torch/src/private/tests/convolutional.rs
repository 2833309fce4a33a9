//! Compares the clipped gradient sums of the `cnn` family's network with a naive autograd loop. The cases cover both
//! the first convolution, which is computed from its unfolded input (im2col), and a later one.

use tch::Kind;
use tributary_job::spec::{CnnShape, ImageShape};

use super::{KINDS, assert_matches_naive, assert_matches_naive_by_person, indices, values};
use crate::private::Parameters;
use crate::private::convolutional::{Convolutional, ConvolutionalOptions};

fn network(kind: Kind, channels: &[u32], outputs: i64) -> (Parameters, Convolutional) {
    let image = ImageShape { height: 12, width: 10, channels: 2 };
    let shape = CnnShape::new(image, channels, 3, 2).unwrap();
    let options = ConvolutionalOptions { image: [12, 10, 2], kernel: 3, pool: 2, outputs };
    let mut p = Parameters::new(kind, 1);
    let network = Convolutional::new(&mut p, &shape, options).unwrap();
    (p, network)
}

/// Clipped sums match the naive loop to a relative error of 1e-6, with both per-record and per-person clipping.
#[test]
fn clipped_sums_match_a_naive_loop() {
    for kind in KINDS {
        for (channels, outputs) in [(&[5][..], 1), (&[5, 9], 3)] {
            let (p, network) = network(kind, channels, outputs);
            // The inputs are six images of 12 * 10 * 2 values each, and their labels. The seeds are 2 for the images
            // and 3 for the labels.
            let inputs = [values(&[6, 240], 2, kind), indices(&[6], outputs.max(2), 3)];
            assert_matches_naive(&network, &p, &inputs);
            // Three persons have 2, 1 and 3 rows. The microbatch sizes are 6 and 2.
            assert_matches_naive_by_person(&network, &p, &inputs, &[2, 1, 3], &[6, 2]);
        }
    }
}
