//! Turns an image upright by the orientation in its EXIF data, with which cameras store rotated pictures.

use super::Pixels;

/// The EXIF tag of the orientation.
const TAG: u16 = 0x0112;

/// Returns the image as viewers show it. Invalid EXIF data leave it unchanged, as they do in viewers.
pub(super) fn upright(image: Pixels, exif: Option<&[u8]>) -> Pixels {
    let Some(orientation @ 2..=8) = exif.and_then(read) else { return image };
    let Pixels { width, height, channels, values: stored } = image;
    let is_transposed = orientation >= 5;
    let (from_right, from_bottom) =
        (matches!(orientation, 2 | 3 | 7 | 8), matches!(orientation, 3 | 4 | 6 | 7));
    let (new_width, new_height) = if is_transposed { (height, width) } else { (width, height) };
    let mut values = Vec::with_capacity(stored.len());
    for row in 0..new_height {
        for column in 0..new_width {
            let (x, y) = if is_transposed { (row, column) } else { (column, row) };
            let x = if from_right { width - 1 - x } else { x };
            let y = if from_bottom { height - 1 - y } else { y };
            let at = (y * width + x) * channels;
            values.extend_from_slice(stored.get(at..at + channels).unwrap_or_default());
        }
    }
    Pixels { width: new_width, height: new_height, channels, values }
}

/// Reads the orientation. EXIF data have the layout of a TIFF file: the byte order, the offset of the first directory at
/// byte 4, and there a count and entries of 12 bytes, with the tag at byte 0 and the value at byte 8.
fn read(exif: &[u8]) -> Option<u16> {
    let exif = exif.strip_prefix(b"Exif\0\0").unwrap_or(exif);
    let is_big_endian = exif.starts_with(b"MM");
    let offset = *exif.get(4..)?.first_chunk::<4>()?;
    let offset =
        if is_big_endian { u32::from_be_bytes(offset) } else { u32::from_le_bytes(offset) };
    let directory = exif.get(usize::try_from(offset).ok()?..)?;
    let short = |at: usize| {
        let bytes = *directory.get(at..)?.first_chunk::<2>()?;
        Some(if is_big_endian { u16::from_be_bytes(bytes) } else { u16::from_le_bytes(bytes) })
    };
    let mut entries = (0..usize::from(short(0)?)).map(|index| 2 + 12 * index);
    short(entries.find(|at| short(*at) == Some(TAG))? + 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Orientations 2 and 4 are mirror images, 5 and 7 transpositions, and 3, 6 and 8 clockwise turns by 180, 90 and 270
    /// degrees.
    #[test]
    fn all_eight_orientations_are_applied_in_both_byte_orders() {
        let expected: [(usize, [u8; 6]); 8] = [
            (3, [1, 2, 3, 4, 5, 6]),
            (3, [3, 2, 1, 6, 5, 4]),
            (3, [6, 5, 4, 3, 2, 1]),
            (3, [4, 5, 6, 1, 2, 3]),
            (2, [1, 4, 2, 5, 3, 6]),
            (2, [4, 1, 5, 2, 6, 3]),
            (2, [6, 3, 5, 2, 4, 1]),
            (2, [3, 6, 2, 5, 1, 4]),
        ];
        for (orientation, (width, values)) in (1..).zip(expected) {
            let big =
                [b"MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01".as_slice(), &[0, orientation]]
                    .concat();
            let little =
                [b"II\x2a\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0".as_slice(), &[orientation, 0]]
                    .concat();
            for exif in [big, little] {
                let stored =
                    Pixels { width: 3, height: 2, channels: 1, values: vec![1, 2, 3, 4, 5, 6] };
                let shown = upright(stored, Some(&exif));
                assert_eq!((shown.width, shown.values), (width, values.to_vec()), "{orientation}");
                assert!((0..exif.len()).all(|length| read(&exif[..length]).is_none()));
            }
        }
    }
}
