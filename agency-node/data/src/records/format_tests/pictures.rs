//! Tests of folders of pictures as jobs read them.

use super::write;
use crate::records::{Records, SelectedRecords, Source};
use crate::source::*;
use crate::{Assets, Dataset};
use png::{BitDepth, ColorType, Encoder};
use std::path::Path;
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec};
use tributary_value::array::PICTURE;

fn unusable(root: &Path, shape: Option<Shape>) -> Result<Vec<(String, &'static str)>, DataError> {
    let format = if shape.is_some() { Format::Images } else { Format::Texts };
    let files =
        Inventory::new(root, &ReadOptions { format, shape, ..ReadOptions::from_path(root) })?;
    Ok(files.require_usable()?.unusable.into_values().collect())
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
fn images_are_resized_and_invalid_files_are_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let shape = Shape { width: 2, height: 2, channels: 1 };
    let png = png((2, 2), ColorType::Grayscale, BitDepth::Eight, &[0, 255, 0, 255]);
    write(dir.path(), "left/a.png", &png);
    write(dir.path(), "top/b.jpg", &hex::decode(HALVES).unwrap());
    write(dir.path(), "top/c.png", b"\x89PNG\r\n\x1a\nnot really");
    write(dir.path(), "top/d.gif", b"GIF89a");
    write(dir.path(), "top/e.png", &png[..png.len() / 2]);
    write(dir.path(), "top/f.png", b"");
    let table = || Folder::new(dir.path(), Content::Images(shape, Appearance::Shown)).unwrap();
    assert_eq!(table().names().unwrap(), ["file", "label", "picture"]);
    let found = rows(table(), &["label", "p0", "p1", "p2", "p3"]);
    assert_eq!(found[0], "left|0|255|0|255");
    assert_eq!(found[2..5], ["3 defect", "4 defect", "5 defect"]);
    for column in ["p4", "p01", "p-1", "p", "text"] {
        assert!(table().select(&[column.to_owned()]).is_err(), "{column}");
    }
    let spec = DataSpec::new(
        LabelSpec::binary("label", "top", "left"),
        vec![FeatureSpec::Block { prefix: "p".into(), count: 4, min: 0.0, max: 255.0 }],
    );
    let no_assets = Assets::none();
    let (data, skipped) = Dataset::read_table_tolerant(&mut table(), &spec, &no_assets).unwrap();
    assert_eq!((data.len(), skipped.malformed), (2, 4));
    // Strict reading reports the unusable files and the reasons.
    let strict =
        Dataset::read_table(&mut table(), &spec, &no_assets).unwrap_err().with_file(dir.path());
    let reported = strict.to_string();
    assert!(reported.starts_with("\"top/c.png\": is damaged or truncated"), "{reported}");
    let bad = unusable(dir.path(), Some(shape)).unwrap();
    let reported: Vec<String> =
        bad.iter().map(|(name, problem)| format!("{name} {problem}")).collect();
    assert_eq!(reported[1], "top/d.gif is neither PNG nor JPEG");
    assert!(reported[2].starts_with("top/e.png is damaged or truncated"), "{reported:?}");
    assert_eq!(reported[3..], ["top/f.png is empty"]);
    let mut inputs = Vec::new();
    data.features(&[1], &Normalisation::identity(0), &mut inputs);
    // Levels 200 and 100 out of 255, slightly blended where the halves meet.
    let near = |value: f32, expected: f32| (value - expected / 255.0).abs() < 0.07;
    assert!(inputs[..2].iter().all(|v| near(*v, 200.0)), "{inputs:?}");
    assert!(inputs[2..].iter().all(|v| near(*v, 100.0)), "{inputs:?}");
}

/// Returns the records of a folder with one black, fully transparent picture, which are read as 2 by 1 pixels.
fn transparent_records(dir: &Path, detected: &str) -> SelectedRecords {
    write(dir, "a/clear.png", &png((1, 1), ColorType::GrayscaleAlpha, BitDepth::Eight, &[0, 0]));
    let mapping = format!("[file]\npicture = {{ width = 2, height = 1 }}\n{detected}");
    Records::new(dir.to_owned(), Source::Format(Format::Images), Some(&mapping))
        .unwrap()
        .last_versions()
        .unwrap()
}

#[test]
fn only_a_new_registration_reads_pictures_as_shown_and_an_older_one_names_the_files() {
    let dir = tempfile::tempdir().unwrap();
    let first_pixel = |records: &SelectedRecords| {
        let (mut table, mut row) = (records.open_mapped().unwrap(), Row::default());
        table.select(&["p0".to_owned()]).unwrap();
        assert!(table.next(&mut row).unwrap());
        row.cell(0).text(&mut Vec::new()).to_vec()
    };
    let older = transparent_records(dir.path(), "");
    assert_eq!(first_pixel(&older), b"0");
    assert_eq!(older.misread_pictures(), [Path::new("a/clear.png")]);
    let new = transparent_records(dir.path(), &older.register().unwrap().stored);
    assert_eq!(first_pixel(&new), b"255");
    let kept = transparent_records(dir.path(), "[found]\npictures_as_shown = false");
    assert!(first_pixel(&kept) == b"0" && kept.register().unwrap().stored.is_empty());
    assert_eq!(
        [&older, &new, &kept].map(|records| records.reads_pictures_as_shown()),
        [false, true, false]
    );
    assert!(new.misread_pictures().is_empty() && new.register().unwrap().stored.is_empty());
}

#[test]
fn a_job_of_version_14_reads_no_part_of_a_picture() {
    let dir = tempfile::tempdir().unwrap();
    let records = transparent_records(dir.path(), "");
    let load = |count, row_account| {
        let pixels = FeatureSpec::Block { prefix: "p".into(), count, min: 0.0, max: 255.0 };
        let spec = DataSpec {
            row_account,
            ..DataSpec::new(LabelSpec::binary("label", "a", "b"), vec![pixels])
        };
        records.load(&spec, &Assets::none()).map(drop).map_err(|error| error.to_string())
    };
    assert!(load(1, true).unwrap_err().contains("2x1x1"));
    assert_eq!([load(2, true), load(1, false)], [Ok(()), Ok(())]);
}

#[test]
fn twelve_bits_in_sixteen_give_a_warning_at_registration() {
    let dir = tempfile::tempdir().unwrap();
    let grey = |depth, values: &[u8]| png((1, 1), ColorType::Grayscale, depth, values);
    write(dir.path(), "a/dark.png", &grey(BitDepth::Eight, &[3]));
    write(dir.path(), "a/full.png", &grey(BitDepth::Sixteen, &0x2000_u16.to_be_bytes()));
    let records = transparent_records(dir.path(), "");
    assert!(records.register().unwrap().remarks.is_empty());
    write(dir.path(), "a/scan.png", &grey(BitDepth::Sixteen, &4095_u16.to_be_bytes()));
    let remarks = records.register().unwrap().remarks.concat();
    assert!(remarks.contains("1 of 4 sampled pictures") && !remarks.contains("scan"), "{remarks}");
}

#[test]
fn a_picture_has_its_channels_first_and_as_pixels_equals_the_released_columns() {
    let dir = tempfile::tempdir().unwrap();
    let file = png((2, 1), ColorType::Rgb, BitDepth::Eight, &[1, 2, 3, 40, 50, 255]);
    write(dir.path(), "dog/a.png", &file);
    write(dir.path(), "fox/a.png", &file);
    let mapping = "[file]\npicture = { width = 2, height = 1, channels = 3 }";
    let records =
        Records::new(dir.path().to_owned(), Source::Format(Format::Images), Some(mapping))
            .unwrap()
            .last_versions()
            .unwrap();
    let read = |spec: &DataSpec| {
        let mut table = records.open_for_job(spec).unwrap();
        let (data, _) = Dataset::read_table_tolerant(&mut table, spec, &Assets::none()).unwrap();
        let mut inputs = Vec::new();
        data.features(&[0], &Normalisation::identity(0), &mut inputs);
        (data.len(), inputs)
    };
    let spec = |features| DataSpec { features, ..DataSpec::default() };
    let array = |shape| FeatureSpec::Array { column: PICTURE.into(), shape, min: 0.0, max: 255.0 };

    let mut network = spec(vec![array(vec![3, 1, 2]), FeatureSpec::class_index(LABEL, 2)]);
    network.class_names.insert(LABEL.into(), vec!["cat".into(), "dog".into()]);
    assert_eq!(read(&network), (1, vec![1.0, 40.0, 2.0, 50.0, 3.0, 255.0, 1.0]));

    let pixels = DataSpec { arrays_as_pixels: true, ..spec(vec![array(vec![3, 1, 2])]) };
    let block = FeatureSpec::Block { prefix: "p".into(), count: 6, min: 0.0, max: 255.0 };
    assert_eq!(read(&pixels), read(&spec(vec![block])));
    assert!(records.open_for_job(&spec(vec![array(vec![3, 2, 2])])).is_err());
}
