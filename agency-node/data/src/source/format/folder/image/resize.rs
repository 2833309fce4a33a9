//! Image resizing with a triangle filter, which is widened when downscaling so that every pixel contributes.

use super::Pixels;

/// The source pixels and weights of one output pixel.
struct Window {
    first: usize,
    weights: Vec<f32>,
}

/// Returns the filter window of each of `new` output pixels along an axis of `old` source pixels. The weights of a
/// window sum to 1.
fn windows(old: usize, new: usize) -> Vec<Window> {
    let ratio = old as f32 / new as f32;
    let radius = ratio.max(1.0);
    let window = |output_index: usize| {
        let centre = (output_index as f32 + 0.5) * ratio;
        let first = ((centre - radius).floor().max(0.0) as usize).min(old - 1);
        let end = ((centre + radius).ceil() as usize).clamp(first + 1, old);
        let weight = |i: usize| (1.0 - ((i as f32 - (centre - 0.5)) / radius).abs()).max(0.0);
        let mut weights: Vec<f32> = (first..end).map(weight).collect();
        let total: f32 = weights.iter().sum();
        weights.iter_mut().for_each(|w| *w /= total);
        Window { first, weights }
    };
    (0..new).map(window).collect()
}

/// Resizes a non-empty image, first vertically and then horizontally.
pub(super) fn resize(image: &Pixels, width: usize, height: usize) -> Pixels {
    let channels = image.channels;
    let row_length = image.width * channels;
    let mut vertically_resized = vec![0.0f32; row_length * height];
    for (out, window) in
        vertically_resized.chunks_exact_mut(row_length).zip(windows(image.height, height))
    {
        for (weight, from) in window
            .weights
            .iter()
            .zip(image.values[window.first * row_length..].chunks_exact(row_length))
        {
            out.iter_mut().zip(from).for_each(|(sum, value)| *sum += f32::from(*value) * weight);
        }
    }
    let horizontal_windows = windows(image.width, width);
    let mut values = Vec::with_capacity(width * height * channels);
    for from in vertically_resized.chunks_exact(row_length) {
        for Window { first, weights } in &horizontal_windows {
            for channel in 0..channels {
                let pixels = from[first * channels + channel..].iter().step_by(channels);
                let sum = weights.iter().zip(pixels).fold(0.0, |sum, (w, value)| sum + value * w);
                values.push(sum.clamp(0.0, 255.0).round() as u8);
            }
        }
    }
    Pixels { width, height, channels, values }
}
