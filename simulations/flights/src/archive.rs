//! Extracts the tables from the source archive, a gzipped tar file. One table is in a zip file inside that archive.

use std::io::{Cursor, Read};
use std::path::Path;

use anyhow::{Context, Result, bail};
use flate2::read::GzDecoder;
use tributary_installer::files;
use zip::ZipArchive;

/// The source tables as CSV text.
#[derive(Debug, Default)]
pub struct Source {
    /// One row per scheduled flight.
    pub flights: Vec<u8>,
    /// One row per airport and hour.
    pub weather: Vec<u8>,
    /// One row per aircraft.
    pub planes: Vec<u8>,
    /// One row per airport.
    pub airports: Vec<u8>,
}

/// Reads the four tables out of the archive. The caller must have verified the archive's digest.
pub fn read(archive: &Path) -> Result<Source> {
    let [flights, weather, planes, airports] =
        extract_members(archive, ["flights.csv.zip", "weather.csv", "planes.csv", "airports.csv"])?;
    Ok(Source { flights: unzip(flights)?, weather, planes, airports })
}

/// Extracts the members of a gzipped tar whose paths end with `names`.
pub fn extract_members<const N: usize>(archive: &Path, names: [&str; N]) -> Result<[Vec<u8>; N]> {
    let damaged_message = || format!("{} is damaged", archive.display());
    let mut found = names.map(|_| Vec::new());
    let mut tar = tar::Archive::new(GzDecoder::new(files::open(archive)?));
    for entry in tar.entries().with_context(damaged_message)? {
        let mut entry = entry.with_context(damaged_message)?;
        let path = entry.path().with_context(damaged_message)?.into_owned();
        if let Some((name, bytes)) =
            names.iter().zip(&mut found).find(|member| path.ends_with(member.0))
        {
            entry.read_to_end(bytes).with_context(|| format!("cannot read {name}"))?;
        }
    }
    match names.iter().zip(&found).find(|(_, bytes)| bytes.is_empty()) {
        Some((name, _)) => bail!("{} has no {name}", archive.display()),
        None => Ok(found),
    }
}

fn unzip(bytes: Vec<u8>) -> Result<Vec<u8>> {
    let mut zip = ZipArchive::new(Cursor::new(bytes)).context("flights.csv.zip is damaged")?;
    let mut table = zip.by_name("flights.csv").context("flights.csv.zip has no flights.csv")?;
    let mut text = Vec::new();
    table.read_to_end(&mut text).context("cannot unpack flights.csv")?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write;

    use super::*;

    #[test]
    fn tables_come_out_of_a_nested_archive() {
        let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
        zip.start_file("flights.csv", zip::write::SimpleFileOptions::default()).unwrap();
        zip.write_all(b"F").unwrap();
        let zipped = zip.finish().unwrap().into_inner();

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s.tar.gz");
        let gzip = flate2::write::GzEncoder::new(File::create(&path).unwrap(), Default::default());
        let mut tar = tar::Builder::new(gzip);
        let files: [(&str, &[u8]); 4] = [
            ("p/data/flights.csv.zip", &zipped),
            ("p/data/weather.csv", b"W"),
            ("p/data/planes.csv", b"P"),
            ("p/data/airports.csv", b"A"),
        ];
        for (name, bytes) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o644);
            header.set_cksum();
            tar.append_data(&mut header, name, bytes).unwrap();
        }
        tar.into_inner().unwrap().finish().unwrap();

        let source = read(&path).unwrap();
        assert_eq!((&source.flights[..], &source.weather[..]), (&b"F"[..], &b"W"[..]));
        assert_eq!((&source.planes[..], &source.airports[..]), (&b"P"[..], &b"A"[..]));
        assert_eq!(extract_members(&path, ["p/data/planes.csv"]).unwrap(), [b"P".to_vec()]);
        assert!(extract_members(&path, ["p/c"]).unwrap_err().to_string().contains("no p/c"));
    }
}
