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
    let horizontal_windows = windows(image.width, width);
    let (mut row, mut values) =
        (vec![0.0f32; row_length], Vec::with_capacity(width * height * channels));
    for Window { first, weights } in windows(image.height, height) {
        row.fill(0.0);
        let sources =
            weights.into_iter().zip(image.values[first * row_length..].chunks_exact(row_length));
        for (weight, source) in sources.filter(|(weight, _)| *weight > 0.0) {
            row.iter_mut().zip(source).for_each(|(sum, value)| *sum += f32::from(*value) * weight);
        }
        if channels == 1 {
            resize_row::<1>(&row, &horizontal_windows, &mut values);
        } else {
            resize_row::<3>(&row, &horizontal_windows, &mut values);
        }
    }
    Pixels { width, height, channels, values }
}

fn resize_row<const CHANNELS: usize>(row: &[f32], windows: &[Window], out: &mut Vec<u8>) {
    let pixels = row.as_chunks::<CHANNELS>().0;
    for Window { first, weights } in windows {
        let mut sums = [0.0f32; CHANNELS];
        for (weight, pixel) in weights.iter().zip(&pixels[*first..]) {
            sums.iter_mut().zip(pixel).for_each(|(sum, value)| *sum += value * weight);
        }
        // This equals `round`, which is a slow library call on processors without SSE 4.1.
        out.extend(sums.map(|sum| (f64::from(sum) + 0.5) as u8));
    }
}
