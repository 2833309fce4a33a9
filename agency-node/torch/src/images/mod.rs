//! [`Trainer`](tributary_training::Trainer) for images on libtorch: convolutional networks over the pixels
//! of a table's rows.

mod pixels;

use tch::Kind;
use tributary_job::family::{Cnn, Family as _};
use tributary_training::{Batch, Rows, TrainerError};

use crate::inputs::Inputs;
use crate::private::convolutional::{Convolutional, ConvolutionalOptions};
use crate::unit_sums::TrainerCore;
use crate::unit_trainer::{Family, UnitTrainer};
use crate::{backend_error, compute};

/// Trains convolutional networks.
pub type ImageTrainer = UnitTrainer<ImageFamily>;

/// The model family of convolutional networks. `width` is the number of values in a flattened image: its height times
/// its width times its channels.
#[derive(Debug)]
pub struct ImageFamily {
    width: usize,
    outputs: usize,
}

impl ImageTrainer {
    /// Creates a trainer for a network that maps flattened images of `inputs` values to `outputs` logits.
    ///
    /// # Errors
    /// Fails if `inputs` differs from the model's image size, or if libtorch fails.
    pub fn new(model: &Cnn, inputs: usize, outputs: usize) -> Result<Self, TrainerError> {
        let image = model.image;
        if image.value_count() != inputs as u64 {
            let expected = usize::try_from(image.value_count()).unwrap_or(usize::MAX);
            return Err(TrainerError::FeatureWidth { expected, found: inputs });
        }
        let blocks = model.shape().map_err(backend_error)?;
        let options = ConvolutionalOptions {
            image: [image.height, image.width, image.channels].map(i64::from),
            kernel: i64::from(model.kernel),
            pool: i64::from(model.pool),
            outputs: outputs as i64,
        };
        let mut parameters = compute::empty_parameters();
        let network =
            Convolutional::new(&mut parameters, &blocks, options).map_err(backend_error)?;
        let layout = model.layout(inputs, outputs);
        let core = TrainerCore::new(network, parameters, model.microbatch, &layout)?;
        Ok(Self { core, family: ImageFamily { width: inputs, outputs } })
    }
}

impl Family for ImageFamily {
    type Network = Convolutional;

    fn width(&self) -> usize {
        self.width
    }

    fn outputs(&self) -> usize {
        self.outputs
    }

    fn inputs(&self, batch: &Batch<'_>, _: &[f32]) -> Inputs {
        pixels::make_inputs(batch.rows(), batch.labels(), self.outputs).with_units_of(batch)
    }

    fn predict(
        &self,
        core: &TrainerCore<Convolutional>,
        rows: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let inputs = Inputs::new(vec![false; rows.len()]);
        let inputs = inputs.with_floats(rows.values().to_vec(), self.width);
        let probabilities = core.infer_rows(&inputs, |network, tape, inputs| {
            let logits = network.logits(tape, &inputs[0])?;
            let probabilities = match self.outputs {
                1 => logits.f_sigmoid()?,
                _ => logits.f_softmax(-1, Kind::Float)?,
            };
            Ok(crate::tensors::to_f32(&probabilities)?)
        })?;
        Ok(probabilities.concat())
    }
}

#[cfg(test)]
mod tests;
