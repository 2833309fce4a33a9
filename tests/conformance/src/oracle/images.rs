//! The conformance suite's f64 reference implementation of convolutional networks, as nested loops over pixels.

use tributary_job::spec::ImageShape;

/// The dimensions of a convolutional network.
pub(crate) struct Images {
    /// The input's channels, height and width.
    image: [usize; 3],
    filters: Vec<usize>,
    kernel: usize,
    pool: usize,
    outputs: usize,
}

impl Images {
    pub(super) fn new(
        image: ImageShape,
        filters: &[u32],
        (kernel, pool): (usize, usize),
        outputs: usize,
    ) -> Self {
        let image = [image.channels, image.height, image.width].map(|size| size as usize);
        let filters = filters.iter().map(|n| *n as usize).collect();
        Self { image, filters, kernel, pool, outputs }
    }

    /// Returns the logits of one flattened image, which is row major with interleaved channels.
    pub(super) fn logits(&self, parameters: &[f64], row: &[f64]) -> Vec<f64> {
        let [mut channels, mut height, mut width] = self.image;
        // Convert to channel-major order.
        let mut values = vec![0.0; row.len()];
        for c in 0..channels {
            for y in 0..height {
                for x in 0..width {
                    values[(c * height + y) * width + x] = row[(y * width + x) * channels + c];
                }
            }
        }
        let (k, p, mut rest) = (self.kernel, self.pool, parameters);
        for filters in &self.filters {
            let (weights, after) = rest.split_at(filters * channels * k * k);
            let (biases, after) = after.split_at(*filters);
            let (pooled_height, pooled_width) = ((height + 1 - k) / p, (width + 1 - k) / p);
            let mut pooled = vec![0.0; filters * pooled_height * pooled_width];
            for f in 0..*filters {
                for (y, x) in
                    (0..pooled_height).flat_map(|y| (0..pooled_width).map(move |x| (y, x)))
                {
                    // Max pooling that starts from zero also applies ReLU.
                    let mut largest = 0.0f64;
                    for (py, px) in (0..p).flat_map(|py| (0..p).map(move |px| (py, px))) {
                        let (top, left) = (y * p + py, x * p + px);
                        let mut sum = biases[f];
                        for c in 0..channels {
                            for (ky, kx) in (0..k).flat_map(|ky| (0..k).map(move |kx| (ky, kx))) {
                                let weight = weights[((f * channels + c) * k + ky) * k + kx];
                                let point = (c * height + top + ky) * width + left + kx;
                                sum += weight * values[point];
                            }
                        }
                        largest = largest.max(sum);
                    }
                    pooled[(f * pooled_height + y) * pooled_width + x] = largest;
                }
            }
            (channels, height, width) = (*filters, pooled_height, pooled_width);
            (values, rest) = (pooled, after);
        }
        let (weights, biases) = rest.split_at(self.outputs * values.len());
        let head = weights.chunks(values.len()).zip(biases);
        head.map(|(w, b)| b + w.iter().zip(&values).map(|(w, v)| w * v).sum::<f64>()).collect()
    }
}
