//! Small networks for the tests. Each takes two input tensors: the rows and their labels.

use tch::{Kind, Tensor};

use crate::private::nn::{Linear, Norm, cross_entropy};
use crate::private::{
    Geometry, Init, Network, ParameterId, Parameters, PerSampleError, Tape, expect_inputs,
};

/// A small convolutional network for images of 28 by 28 pixels in ten classes, 26 010 parameters
/// (Tramèr and Boneh 2021, table 7).
#[derive(Debug)]
pub(super) struct Cnn {
    /// The weight, bias and geometry of each convolution.
    convolutions: [(ParameterId, ParameterId, Geometry); 2],
    linear: [Linear; 2],
}

/// Fully connected layers with ReLU between them.
#[derive(Debug)]
pub(super) struct Mlp(Vec<Linear>);

/// A text classifier: token embedding, normalisation, a feed-forward block, mean pooling over positions and a linear
/// head.
#[derive(Debug)]
pub(super) struct EmbeddingClassifier {
    table: ParameterId,
    norms: [Norm; 2],
    linear: [Linear; 3],
}

/// Builds the convolutional network.
pub(super) fn cnn(parameters: &mut Parameters) -> Result<Cnn, PerSampleError> {
    let mut convolution = |name: &str, inputs: i64, outputs: i64, kernel: i64, geometry| {
        let init = Init::Uniform(1.0 / ((inputs * kernel * kernel) as f64).sqrt());
        let shape = [outputs, inputs, kernel, kernel];
        let weight = parameters.add(&format!("{name}.weight"), &shape, init)?;
        let bias = parameters.add(&format!("{name}.bias"), &[outputs], init)?;
        Ok::<_, PerSampleError>((weight, bias, geometry))
    };
    let first = convolution("conv1", 1, 16, 8, Geometry { stride: 2, padding: 3 })?;
    let second = convolution("conv2", 16, 32, 4, Geometry { stride: 2, padding: 0 })?;
    let linear = [
        Linear::new(parameters, "fc1", 512, 32, true)?,
        Linear::new(parameters, "fc2", 32, 10, true)?,
    ];
    Ok(Cnn { convolutions: [first, second], linear })
}

/// Builds a multilayer perceptron with the given layer widths, from inputs to classes.
pub(super) fn mlp(parameters: &mut Parameters, widths: &[i64]) -> Result<Mlp, PerSampleError> {
    let layer = |(i, pair): (usize, &[i64])| match *pair {
        [inputs, outputs] => {
            Linear::new(parameters, &format!("fc{}", i + 1), inputs, outputs, true)
        }
        _ => {
            Err(PerSampleError::Network("a layer needs an input width and an output width".into()))
        }
    };
    Ok(Mlp(widths.windows(2).enumerate().map(layer).collect::<Result<_, _>>()?))
}

/// Builds an embedding classifier with a vocabulary of size `tokens`, embeddings of size `width` and a feed-forward
/// width of `hidden`.
pub(super) fn embedding_classifier(
    parameters: &mut Parameters,
    tokens: i64,
    width: i64,
    hidden: i64,
    classes: i64,
) -> Result<EmbeddingClassifier, PerSampleError> {
    let table = parameters.add("embedding.weight", &[tokens, width], Init::Uniform(1.0))?;
    let first = Norm::layer(parameters, "norm1", width, 1e-5)?;
    let up = Linear::new(parameters, "up", width, hidden, true)?;
    let down = Linear::new(parameters, "down", hidden, width, true)?;
    let second = Norm::layer(parameters, "norm2", width, 1e-5)?;
    let head = Linear::new(parameters, "head", width, classes, true)?;
    Ok(EmbeddingClassifier { table, norms: [first, second], linear: [up, down, head] })
}

impl Network for Cnn {
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let [input, labels] = expect_inputs(inputs)?;
        let mut value = input.f_view([-1, 1, 28, 28])?;
        for &(weight, bias, geometry) in &self.convolutions {
            value = tape.conv2d(&value, weight, Some(bias), geometry)?;
            value = value.f_relu()?.f_max_pool2d([2, 2], [1, 1], [0, 0], [1, 1], false)?;
        }
        let [first, second] = &self.linear;
        let hidden = first.forward(tape, &value.f_flatten(1, -1)?)?.f_relu()?;
        cross_entropy(&second.forward(tape, &hidden)?, labels)
    }
}

impl Network for Mlp {
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let [input, labels] = expect_inputs(inputs)?;
        let mut value = input.shallow_clone();
        for (i, layer) in self.0.iter().enumerate() {
            if i > 0 {
                value = value.f_relu()?;
            }
            value = layer.forward(tape, &value)?;
        }
        cross_entropy(&value, labels)
    }
}

impl Network for EmbeddingClassifier {
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let [input, labels] = expect_inputs(inputs)?;
        let [up, down, head] = &self.linear;
        let embedded = tape.embedding(input, self.table)?;
        let normed = self.norms[0].forward(tape, &embedded)?;
        let hidden = up.forward(tape, &normed)?.f_relu()?;
        let hidden = down.forward(tape, &hidden)?;
        let normed = self.norms[1].forward(tape, &hidden)?;
        let mean = normed.f_mean_dim(1, false, None::<Kind>)?;
        cross_entropy(&head.forward(tape, &mean)?, labels)
    }
}
