//! Writers of small gzip files, zip archives and workbooks for tests.

use std::io::{Cursor, Write as _};

use flate2::write::GzEncoder;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

pub fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

pub fn zip<N: AsRef<str>, C: AsRef<[u8]>>(members: &[(N, C)]) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Deflated);
    for (name, content) in members {
        writer.start_file(name.as_ref(), options).unwrap();
        writer.write_all(content.as_ref()).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

/// A workbook of named sheets. A cell that Rust parses as a finite number is stored as a number, unless it starts with
/// `'`. A cell that starts with `<c` is the cell's XML.
pub fn workbook(sheets: &[(&str, Vec<Vec<String>>)]) -> Vec<u8> {
    zip(&workbook_parts(sheets))
}

/// The name and content of each file in a [`workbook`].
pub fn workbook_parts(sheets: &[(&str, Vec<Vec<String>>)]) -> Vec<(String, String)> {
    const RELATION: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let cell = |text: &String| match text.parse::<f64>() {
        _ if text.is_empty() => "<c/>".to_owned(),
        _ if text.starts_with("<c") => text.clone(),
        Ok(number) if number.is_finite() => format!("<c><v>{number}</v></c>"),
        _ => {
            let text = text.trim_start_matches('\'').replace('&', "&amp;").replace('<', "&lt;");
            format!("<c t=\"inlineStr\"><is><t>{text}</t></is></c>")
        }
    };
    let (mut members, mut list, mut relations) = (Vec::new(), String::new(), String::new());
    for (id, (name, rows)) in (1..).zip(sheets) {
        let row = |cells: &Vec<String>| {
            format!("<row>{}</row>", cells.iter().map(cell).collect::<String>())
        };
        let rows: String = rows.iter().map(row).collect();
        let target = format!("worksheets/sheet{id}.xml");
        members.push((
            format!("xl/{target}"),
            format!("<worksheet><sheetData>{rows}</sheetData></worksheet>"),
        ));
        list += &format!("<sheet name=\"{name}\" sheetId=\"{id}\" r:id=\"s{id}\"/>");
        relations += &format!(
            "<Relationship Id=\"s{id}\" Type=\"{RELATION}/worksheet\" Target=\"{target}\"/>"
        );
    }
    let root = format!(
        "<Relationship Id=\"w\" Type=\"{RELATION}/officeDocument\" Target=\"xl/workbook.xml\"/>"
    );
    let parts = [
        ("_rels/.rels", format!("<Relationships>{root}</Relationships>")),
        ("xl/_rels/workbook.xml.rels", format!("<Relationships>{relations}</Relationships>")),
        (
            "xl/workbook.xml",
            format!("<workbook xmlns:r=\"{RELATION}\"><sheets>{list}</sheets></workbook>"),
        ),
    ];
    members.extend(parts.map(|(name, content)| (name.to_owned(), content)));
    members
}
