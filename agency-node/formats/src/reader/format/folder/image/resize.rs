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
        let skipped = weights.iter().take_while(|weight| **weight == 0.0).count();
        weights.retain(|weight| *weight != 0.0);
        Window { first: first + skipped, weights }
    };
    (0..new).map(window).collect()
}

/// Resizes a non-empty image, first vertically and then horizontally.
pub(super) fn resize(image: &Pixels, width: usize, height: usize) -> Pixels {
    let channels = image.channels;
    let row_length = image.width * channels;
    let horizontal_windows = windows(image.width, width);
    let (mut row, mut values) = (vec![0.0f32; row_length], vec![0; width * height * channels]);
    for (out, Window { first, weights }) in
        values.chunks_exact_mut(width * channels).zip(windows(image.height, height))
    {
        row.fill(0.0);
        for (weight, source) in
            weights.into_iter().zip(image.values[first * row_length..].chunks_exact(row_length))
        {
            add_row(&mut row, source, weight);
        }
        if channels == 1 {
            resize_grey_row(&row, &horizontal_windows, out);
        } else {
            resize_colour_row(row.as_chunks().0, &horizontal_windows, out.as_chunks_mut().0);
        }
    }
    Pixels { width, height, channels, values }
}

// These loops use indices, because the development profile does not always inline `zip`.

fn add_row(sums: &mut [f32], source: &[u8], weight: f32) {
    let source = &source[..sums.len()];
    for (at, sum) in sums.iter_mut().enumerate() {
        *sum += f32::from(source[at]) * weight;
    }
}

fn resize_grey_row(row: &[f32], windows: &[Window], out: &mut [u8]) {
    for (at, Window { first, weights }) in windows.iter().enumerate() {
        let (pixels, mut sum) = (&row[*first..], 0.0);
        for (at, weight) in weights.iter().enumerate() {
            sum += pixels[at] * weight;
        }
        out[at] = to_level(sum);
    }
}

fn resize_colour_row(row: &[[f32; 3]], windows: &[Window], out: &mut [[u8; 3]]) {
    for (at, Window { first, weights }) in windows.iter().enumerate() {
        let (pixels, [mut red, mut green, mut blue]) = (&row[*first..], [0.0; 3]);
        for (at, weight) in weights.iter().enumerate() {
            red += pixels[at][0] * weight;
            green += pixels[at][1] * weight;
            blue += pixels[at][2] * weight;
        }
        out[at] = [to_level(red), to_level(green), to_level(blue)];
    }
}

/// Equals `round`, which is a slow library call on processors without SSE 4.1.
#[inline]
fn to_level(sum: f32) -> u8 {
    (f64::from(sum) + 0.5) as u8
}
