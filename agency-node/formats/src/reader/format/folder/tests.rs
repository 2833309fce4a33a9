//! Tests of reading folders of texts or images, including folders that contain unusable files.

use std::fs;

use png::{BitDepth, ColorType, Encoder};

use super::*;
use crate::Cell;

fn unusable(root: &Path, shape: Option<Shape>) -> Result<Vec<(String, &'static str)>, DataError> {
    let format = if shape.is_some() { Format::Images } else { Format::Texts };
    let files =
        Inventory::new(root, &ReadOptions { format, shape, ..ReadOptions::from_path(root) })?;
    Ok(files.require_usable()?.unusable.into_values().collect())
}

pub(super) fn write(root: &Path, name: &str, bytes: &[u8]) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

/// Returns each row's selected cells joined by `|`, or `N defect` if the file of row number N is unusable.
fn rows(mut table: Folder, columns: &[&str]) -> Vec<String> {
    table.select(&columns.iter().map(|c| (*c).to_owned()).collect::<Vec<_>>()).unwrap();
    let (mut row, mut scratch, mut out) = (Row::default(), Vec::new(), Vec::new());
    while table.next(&mut row).unwrap() {
        let cells: Vec<String> = (0..row.len())
            .map(|i| String::from_utf8_lossy(row.cell(i).text(&mut scratch)).into_owned())
            .collect();
        out.push(match row.defect() {
            Some(_) => format!("{} defect", row.line()),
            None => cells.join("|"),
        });
    }
    out
}

#[test]
fn texts_have_their_folder_as_label() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "spam/b.txt", b" buy\nnow ");
    write(dir.path(), "ham/2020/a.txt", "grüße".as_bytes());
    write(dir.path(), "ham/empty.txt", b"");
    write(dir.path(), "ham/.hidden", b"x");
    write(dir.path(), "loose.txt", b"x");
    #[cfg(unix)]
    std::os::unix::fs::symlink("/etc/hostname", dir.path().join("ham/link.txt")).unwrap();
    let table = || Folder::new(dir.path(), Content::Texts).unwrap();
    let found = rows(table(), &["label", "text", "file"]);
    assert_eq!(
        found,
        [
            "ham|grüße|ham/2020/a.txt",
            "ham||ham/empty.txt",
            "3 defect",
            "|x|loose.txt",
            "spam|buy\nnow|spam/b.txt"
        ]
    );
    let error = table().select(&["labels".into()]).unwrap_err().to_string();
    assert!(error.contains("did you mean \"label\"?"), "{error}");
    assert!(table().select(&["p0".into()]).is_err());
    assert!(Folder::new(&dir.path().join("none"), Content::Texts).is_err());
}

#[test]
fn unusable_text_files_are_reported_by_name() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "ham/a.txt", "gr\u{fc}\u{df}e".as_bytes());
    write(dir.path(), "ham/empty.txt", b" \n");
    write(dir.path(), "spam/old.txt", b"gr\xfc\xdfe");
    write(dir.path(), "spam/vast.txt", b"");
    // A sparse file, which uses no disk space.
    let oversized = fs::File::options().write(true).open(dir.path().join("spam/vast.txt")).unwrap();
    oversized.set_len(file::MAX_FILE_BYTES + 1).unwrap();
    let bad = unusable(dir.path(), None).unwrap();
    let reported: Vec<String> =
        bad.iter().map(|(name, problem)| format!("{name} {problem}")).collect();
    assert_eq!(reported[0], "ham/empty.txt is empty");
    assert!(reported[1].starts_with("spam/old.txt is not UTF-8"), "{reported:?}");
    assert_eq!(reported[2..], ["spam/vast.txt is larger than 64 MiB"]);
}

fn png((width, height): (u32, u32), colours: ColorType, depth: BitDepth, values: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut encoder = Encoder::new(&mut out, width, height);
    encoder.set_color(colours);
    encoder.set_depth(depth);
    encoder.write_header().unwrap().write_image_data(values).unwrap();
    out
}

/// A JPEG of 40 by 20 pixels, in hexadecimal. Its upper half has grey level 200 and its lower half 100.
const HALVES: &str = "\
    ffd8ffe000104a46494600010100000100010000ffdb0043000d090a0b0a080d0b0a0b0e0e0d0f13201513121213271c\
    1e17202e2931302e292d2c333a4a3e333646372c2d405741464c4e525352323e5a615a50604a51524fffc0000b080014\
    002801011100ffc400160001010100000000000000000000000000000604ffc4001a1000010501000000000000000000\
    0000000002051554a2d1ffda0008010100003f00ac00024669c6c613c134e36309e09a71b184f04d38d8c278269c6c61\
    3c300001ffd9";

#[test]
fn folder_without_a_usable_image_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "left/a.webp", b"RIFF");
    write(dir.path(), "left/b.heic", b"ftyp");
    let shape = Shape { width: 2, height: 2, channels: 1 };
    let error = unusable(dir.path(), Some(shape)).unwrap_err().to_string();
    assert!(error.starts_with("\"left/a.webp\": is neither PNG nor JPEG, and no other"), "{error}");
}

#[test]
fn colour_channels_are_interleaved() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = png((2, 1), ColorType::Rgb, BitDepth::Eight, &[1, 2, 3, 4, 5, 6]);
    write(dir.path(), "x/a.png", &bytes);
    let shape = Shape { width: 2, height: 1, channels: 3 };
    let columns = ["p0", "p1", "p2", "p3", "p4", "p5"];
    let table = Folder::new(dir.path(), Content::Images(shape, Appearance::Shown)).unwrap();
    assert_eq!(rows(table, &columns), ["1|2|3|4|5|6"]);
    let mut label_only =
        Folder::new(dir.path(), Content::Images(shape, Appearance::Shown)).unwrap();
    label_only.select(&["label".into()]).unwrap();
    let mut row = Row::default();
    assert!(label_only.next(&mut row).unwrap());
    assert_eq!(row.cell(0), Cell::Text(b"x"));
    for (width, height, channels) in
        [(0, 1, 1), (1, 1, 2), (2049, 2048, 3), (u32::MAX, u32::MAX, 3)]
    {
        assert!(Shape { width, height, channels }.check().is_err());
    }
    shape.check().unwrap();
}

/// Every PNG pixel format is read as greyscale or RGB.
#[test]
fn every_kind_of_png_is_read() {
    use ColorType::{Grayscale, GrayscaleAlpha, Rgb, Rgba};
    let single_pixel_shape = |channels| Shape { width: 1, height: 1, channels };
    let to_big_endian = |value: u16| value.to_be_bytes();
    // 0x8081 must become level 128 (0x8081 / 257). Dividing by 256 and rounding would give 129.
    let sixteen_bit_values: Vec<u8> =
        [0xffff, 0x8081, 0].iter().flat_map(|v| to_big_endian(*v)).collect();
    for (colours, depth, values, grey, coloured) in [
        (Grayscale, BitDepth::One, &[0x80][..], 255, [255; 3]),
        (Grayscale, BitDepth::Eight, &[7], 7, [7; 3]),
        (GrayscaleAlpha, BitDepth::Eight, &[7, 0], 7, [7; 3]),
        (Rgb, BitDepth::Eight, &[255, 0, 0], 76, [255, 0, 0]),
        (Rgba, BitDepth::Eight, &[0, 255, 0, 9], 150, [0, 255, 0]),
        (Grayscale, BitDepth::Sixteen, &sixteen_bit_values[2..4], 128, [128; 3]),
        (Rgb, BitDepth::Sixteen, &sixteen_bit_values, 151, [255, 128, 0]),
    ] {
        let file = png((1, 1), colours, depth, values);
        assert_eq!(
            single_pixel_shape(1).pixels(&file, Appearance::Stored).unwrap(),
            [grey],
            "{colours:?} {depth:?}"
        );
        assert_eq!(
            single_pixel_shape(3).pixels(&file, Appearance::Stored).unwrap(),
            coloured,
            "{colours:?} {depth:?}"
        );
    }
}

#[test]
fn pictures_are_shown_upright_and_on_white() {
    let drawing = png((3, 1), ColorType::GrayscaleAlpha, BitDepth::Eight, &[0, 0, 0, 255, 55, 51]);
    let shape = Shape { width: 3, height: 1, channels: 1 };
    assert_eq!(shape.pixels(&drawing, Appearance::Shown).unwrap(), [255, 0, 215]);
    assert_eq!(shape.pixels(&drawing, Appearance::Stored).unwrap(), [0, 0, 55]);

    // The orientation 6 turns the picture clockwise, so its bright upper half becomes the right one.
    let jpeg = hex::decode(HALVES).unwrap();
    let exif =
        b"\xff\xe1\0\x22Exif\0\0MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0";
    let photo = [&jpeg[..2], exif.as_slice(), &jpeg[2..]].concat();
    let is_bright = |appearance| {
        let pixels = Shape { width: 2, height: 2, channels: 1 }.pixels(&photo, appearance).unwrap();
        pixels.iter().map(|level| *level > 150).collect::<Vec<_>>()
    };
    assert_eq!(is_bright(Appearance::Shown), [false, true, false, true]);
    assert_eq!(is_bright(Appearance::Stored), [true, true, false, false]);
    assert_eq!(Shape::from_image(&photo), Some(Shape { width: 20, height: 40, channels: 1 }));
}

/// The expected grey levels come from Pillow 13's `convert("L")`.
#[test]
fn greyscale_conversion_matches_pillow() {
    let colours = [
        ([0, 0, 0], 0),
        ([255, 255, 255], 255),
        ([255, 0, 0], 76),
        ([0, 255, 0], 150),
        ([0, 0, 255], 29),
        ([12, 200, 77], 130),
        ([250, 128, 114], 163),
        ([1, 2, 3], 2),
        ([3, 1, 1], 2),
    ];
    let pixels: Vec<u8> = colours.iter().flat_map(|(colour, _)| *colour).collect();
    let wanted: Vec<u8> = colours.iter().map(|(_, shade)| *shade).collect();
    let width = colours.len() as u32;
    let file = png((width, 1), ColorType::Rgb, BitDepth::Eight, &pixels);
    assert_eq!(
        Shape { width, height: 1, channels: 1 }.pixels(&file, Appearance::Stored).unwrap(),
        wanted
    );
}

#[test]
fn downscaling_averages_and_upscaling_keeps_edge_values() {
    let values: Vec<u8> = (0..64).map(|i| if i % 8 < 4 { 40 } else { 200 }).collect();
    let file = png((8, 8), ColorType::Grayscale, BitDepth::Eight, &values);
    let pixels = |width, height| {
        Shape { width, height, channels: 1 }.pixels(&file, Appearance::Stored).unwrap()
    };
    assert_eq!(pixels(1, 1), [120]);
    let larger = pixels(32, 8);
    assert!(larger[..8].iter().all(|v| *v == 40) && larger[24..32].iter().all(|v| *v == 200));
    assert!(larger[..32].is_sorted());
}

#[test]
fn a_truncated_jpeg_is_unusable_even_with_a_whole_thumbnail() {
    let jpeg = hex::decode(HALVES).unwrap();
    let photo = [&jpeg[..2], b"\xff\xfe\0\x06\xff\xd8\xff\xd9".as_slice(), &jpeg[2..]].concat();
    assert!((0..photo.len()).all(|length| Shape::from_image(&photo[..length]).is_none()));
    assert!(Shape::from_image(&[photo.as_slice(), b"a camera's trailer"].concat()).is_some());
}

#[test]
fn placeholders_take_their_text_from_the_path() {
    for (pattern, path, expected) in [
        ("{person}/*.pdf", "Zoë/a.b.PDF", Some("Zoë")),
        ("{person}/*.pdf", "7/old/a.pdf", None),
        ("{person}/**/*.{pdf,docx}", "7/old/a.docx", Some("7")),
        ("**/{person}_*.pdf", "2024/7_first_visit.pdf", Some("7")),
        ("*_{person}.pdf", "first_visit_7.pdf", Some("7")),
        ("*_{person}.*", "first_visit_7.pdf", Some("7")),
        ("*_{person}/*.pdf", "day_clinic_7/a.pdf", Some("7")),
        ("{person}_*.pdf", "_a.pdf", None),
        ("*/{label}/*", "train/mild/1", Some("mild")),
    ] {
        let captures = pattern.parse::<Pattern>().unwrap().captures(path);
        assert_eq!(captures.as_ref().map(|captures| captures[0].1.as_str()), expected, "{pattern}");
    }
    assert!(
        ("*a".repeat(40) + "b").parse::<Pattern>().unwrap().captures(&"a".repeat(200)).is_none()
    );
    for invalid in [
        "",
        "/a/*",
        "../*",
        "{patient}/*",
        "{person",
        "{person}*",
        "{label}/{label}",
        "a**/b",
        "**",
        "!a",
        "* !",
    ] {
        assert!(invalid.parse::<Pattern>().is_err(), "{invalid}");
    }
}
