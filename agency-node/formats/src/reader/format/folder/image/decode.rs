//! Decodes PNG and JPEG files to 8 bits per channel.

use std::io::Cursor;

use png::{BitDepth, ColorType, Decoder, DecodingError, Limits, Transformations};
use zune_jpeg::JpegDecoder;
use zune_jpeg::zune_core::bytestream::ZCursor;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;

use super::orientation::upright;
use super::{Appearance, Pixels};

/// Maximum width and height of an image in pixels.
const MAX_SIDE: usize = 20_000;

/// Maximum memory for decoding an image, in bytes.
const MAX_MEMORY: usize = 512 << 20;

/// The signatures of PNG and JPEG files.
const PNG: &[u8] = b"\x89PNG\r\n\x1a\n";
const JPEG: &[u8] = b"\xff\xd8\xff";

/// The messages for files that cannot be decoded.
const UNKNOWN_FORMAT: &str = "is neither PNG nor JPEG";
const TOO_LARGE: &str =
    "is larger than 20,000 pixels in width or height, or needs more than 512 MiB to decode";
const BROKEN: &str = "is damaged or truncated, or an unsupported kind of PNG or JPEG";

/// Decodes a PNG or JPEG image.
///
/// # Errors
/// The problem, as a phrase that follows the file name: `is ...`.
pub(super) fn decode(bytes: &[u8], appearance: Appearance) -> Result<Pixels, &'static str> {
    match bytes {
        [] => Err("is empty"),
        _ if bytes.starts_with(PNG) => png(bytes, appearance),
        _ if bytes.starts_with(JPEG) && !has_end_marker(bytes) => Err(BROKEN),
        _ if bytes.starts_with(JPEG) => jpeg(bytes, appearance),
        _ => Err(UNKNOWN_FORMAT),
    }
}

/// Whether a file is a PNG image with 16 bits for each value.
pub(super) fn has_sixteen_bits(bytes: &[u8]) -> bool {
    let mut decoder = Decoder::new(Cursor::new(bytes));
    decoder.read_header_info().is_ok_and(|info| info.bit_depth == BitDepth::Sixteen)
}

fn check_size(width: usize, height: usize, bytes_per_pixel: usize) -> Result<(), &'static str> {
    let size = width.checked_mul(height).and_then(|pixels| pixels.checked_mul(bytes_per_pixel));
    let fits_in_memory = size.is_some_and(|size| size <= MAX_MEMORY);
    if width <= MAX_SIDE && height <= MAX_SIDE && fits_in_memory { Ok(()) } else { Err(TOO_LARGE) }
}

fn png(bytes: &[u8], appearance: Appearance) -> Result<Pixels, &'static str> {
    let problem = |error: DecodingError| match error {
        DecodingError::LimitsExceeded => TOO_LARGE,
        _ => BROKEN,
    };
    let mut decoder = Decoder::new_with_limits(Cursor::new(bytes), Limits { bytes: MAX_MEMORY });
    decoder.set_transformations(Transformations::EXPAND);
    let mut reader = decoder.read_info().map_err(problem)?;
    let (width, height) = (reader.info().width as usize, reader.info().height as usize);
    let (colours, depth) = reader.output_color_type();
    let samples = colours.samples();
    check_size(width, height, samples * if depth == BitDepth::Sixteen { 2 } else { 1 })?;
    let mut values = vec![0; reader.output_buffer_size().ok_or(TOO_LARGE)?];
    reader.next_frame(&mut values).map_err(problem)?;
    if depth == BitDepth::Sixteen {
        // Round each 16-bit value to the nearest 8-bit level (65,535 / 255 = 257).
        let level = |pair: &[u8]| {
            let value = u32::from(pair[0]) << 8 | u32::from(pair[1]);
            ((value + 128) / 257) as u8
        };
        values = values.chunks_exact(2).map(level).collect();
    }
    let channels = match colours {
        ColorType::Grayscale | ColorType::GrayscaleAlpha => 1,
        _ => 3,
    };
    let is_shown = appearance == Appearance::Shown;
    if samples != channels {
        if is_shown {
            values.chunks_exact_mut(samples).for_each(put_on_white);
        }
        values =
            values.chunks_exact(samples).flat_map(|pixel| &pixel[..channels]).copied().collect();
    }
    let exif = reader.info().exif_metadata.as_deref().filter(|_| is_shown);
    Ok(upright(Pixels { width, height, channels, values }, exif))
}

/// Blends a pixel whose last value is its opacity with a white background.
fn put_on_white(pixel: &mut [u8]) {
    let Some((opacity, colour)) = pixel.split_last_mut() else { return };
    for value in colour {
        let darkness = u32::from(u8::MAX - *value) * u32::from(*opacity);
        *value = u8::MAX - ((darkness + 127) / 255) as u8;
    }
}

/// Whether a JPEG file reaches its end marker (ITU-T T.81, annex B). The decoder would fill a missing remainder with grey.
/// Segments are skipped by their length, because a thumbnail in one has its own end marker.
fn has_end_marker(mut bytes: &[u8]) -> bool {
    while let Some(at) = memchr::memchr(0xff, bytes) {
        let length = match bytes[at + 1..] {
            [0xd9, ..] => return true,
            // A stuffed byte, a marker without a segment, or padding.
            [0x00 | 0x01 | 0xd0..=0xd8 | 0xff, ..] => 1,
            [_, high, low, ..] => 2 + usize::from(u16::from_be_bytes([high, low])),
            _ => return false,
        };
        bytes = bytes.get(at + length..).unwrap_or_default();
    }
    false
}

fn jpeg(bytes: &[u8], appearance: Appearance) -> Result<Pixels, &'static str> {
    // Give the decoder the JPEG format's own maximum side length, so that an oversized image is reported by the size
    // check below and not as a decoding error.
    let max_side = usize::from(u16::MAX);
    let options = DecoderOptions::default().set_strict_mode(false);
    let options = options.set_max_width(max_side).set_max_height(max_side);
    let mut decoder = JpegDecoder::new_with_options(ZCursor::new(bytes), options);
    decoder.decode_headers().map_err(|_| BROKEN)?;
    let (width, height) = decoder.dimensions().ok_or(BROKEN)?;
    let (colours, channels) = match decoder.input_colorspace().ok_or(BROKEN)? {
        ColorSpace::Luma => (ColorSpace::Luma, 1),
        _ => (ColorSpace::RGB, 3),
    };
    check_size(width, height, channels)?;
    decoder.set_options(options.jpeg_set_out_colorspace(colours));
    let values = decoder.decode().map_err(|_| BROKEN)?;
    if values.len() == width * height * channels {
        let exif = decoder.exif().map(Vec::as_slice).filter(|_| appearance == Appearance::Shown);
        Ok(upright(Pixels { width, height, channels, values }, exif))
    } else {
        Err(BROKEN)
    }
}
