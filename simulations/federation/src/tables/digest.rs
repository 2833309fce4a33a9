//! Hashes of table files. They identify the data from which saved rounds and cached results were computed.

use std::fs;
use std::path::{Path, PathBuf};

use tributary_data::source::{Format, ReadOptions, parquet_parts, table_files};

use crate::error::SimulationError;
use crate::tables::data::DataDir;

/// Hash of the agencies' training tables and the test table.
pub fn digest(data: &DataDir, agencies: &[String]) -> Result<String, SimulationError> {
    digest_files(agencies.iter().map(|agency| data.train(agency)).chain([data.test()]))
}

/// Hash of these table files, in this order.
pub fn digest_files(paths: impl IntoIterator<Item = PathBuf>) -> Result<String, SimulationError> {
    let mut digests = Vec::new();
    for path in paths {
        let bytes = contents(&path)?;
        digests.push(tributary_secagg::hash("tributary/utility/table/v1", &[&bytes]).0);
    }
    let digests: Vec<&[u8]> = digests.iter().map(|digest| &digest[..]).collect();
    Ok(hex::encode(tributary_secagg::hash("tributary/utility/tables/v1", &digests).0))
}

/// Returns a file's contents or, for a folder, the concatenated hashes of each file's name and
/// contents.
pub fn contents(path: &Path) -> Result<Vec<u8>, SimulationError> {
    if path.is_file() {
        return fs::read(path).map_err(SimulationError::io(path));
    }
    let mut all = Vec::new();
    let mut parts = parquet_parts(path);
    if parts.is_empty() {
        parts = table_files(
            path,
            &ReadOptions { format: Format::Texts, ..ReadOptions::from_path(path) },
        );
    }
    for part in parts {
        let bytes = fs::read(&part).map_err(SimulationError::io(&part))?;
        let name = part.strip_prefix(path).unwrap_or(&part).to_string_lossy();
        let parts: [&[u8]; 2] = [name.as_bytes(), &bytes];
        all.extend(tributary_secagg::hash("tributary/sweep/part/v1", &parts).0);
    }
    if all.is_empty() {
        let error = std::io::ErrorKind::NotFound.into();
        return Err(SimulationError::io(path)(error));
    }
    Ok(all)
}
