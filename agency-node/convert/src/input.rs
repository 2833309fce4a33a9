//! The file to convert: its format, its catalog (the separate file in which SAS keeps value labels), and an unpacked
//! copy if the file is compressed.

use std::io;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use tributary_data::DataError;
use tributary_data::source::signature::StatisticalFormat;
use tributary_data::source::{Container, Part, open_unpacked, table_name};

use crate::{ConvertError, Options, temporary_beside};

/// An input file in a SAS, Stata or SPSS format.
pub(crate) struct Input {
    pub(crate) format: StatisticalFormat,
    pub(crate) catalog: Option<PathBuf>,
    original: PathBuf,
    /// pyreadstat seeks in the file, so a compressed file is unpacked first. The copy is removed when this is dropped.
    unpacked_copy: Option<NamedTempFile>,
}

impl Input {
    /// Detects the file's format from its content. A compressed file is unpacked into the folder that contains the
    /// output file `out`, because that folder is allowed to hold sensitive records.
    pub(crate) fn open(options: &Options, out: &Path) -> Result<Self, ConvertError> {
        let path = &options.file;
        let to_convert_error = |error: DataError| match error {
            DataError::Io { source, .. } => ConvertError::for_path(path, source),
            error => ConvertError::for_path(path, error),
        };
        let part = Part { member: options.member.clone(), ..Part::default() };
        let mut file = open_unpacked(path, &part).map_err(to_convert_error)?;
        let format = StatisticalFormat::from_signature(&file.start).ok_or_else(|| {
            let problem = match tributary_data::source::signature::foreign_format(&file.start) {
                Some(other) if other.contains("SAS") || other.contains("SPSS") => format!("it is {other}"),
                _ => "not a SAS, Stata or SPSS file. CSV, Excel, JSON lines and Parquet need no conversion".into(),
            };
            ConvertError::for_path(path, problem)
        })?;
        let mut copy = None;
        if Container::detect(path).map_err(to_convert_error)? != Container::Plain {
            let temporary = copy.insert(temporary_beside(out)?);
            io::copy(&mut file.bytes, temporary).map_err(|e| ConvertError::for_path(path, e))?;
        }
        Ok(Self {
            format,
            catalog: find_catalog(options, format)?,
            original: path.clone(),
            unpacked_copy: copy,
        })
    }

    /// The uncompressed file.
    pub(crate) fn path(&self) -> &Path {
        self.unpacked_copy.as_ref().map_or(&self.original, NamedTempFile::path)
    }
}

/// Returns the catalog given with `--catalog`, or else the one in the input file's folder. `formats` is SAS's default
/// name for a library's catalog.
fn find_catalog(
    options: &Options,
    format: StatisticalFormat,
) -> Result<Option<PathBuf>, ConvertError> {
    let is_sas = matches!(format, StatisticalFormat::SasDataSet | StatisticalFormat::SasTransport);
    match &options.catalog {
        Some(named) if !is_sas => {
            Err(ConvertError::for_path(named, "only SAS files have a catalog"))
        }
        Some(named) if !named.is_file() => {
            Err(ConvertError::for_path(named, "the catalog file does not exist"))
        }
        Some(named) => Ok(Some(named.clone())),
        None if !is_sas || options.no_labels => Ok(None),
        None => {
            let beside = |name| options.file.with_file_name(format!("{name}.sas7bcat"));
            let candidates = [table_name(&options.file), "formats".to_owned()].map(beside);
            Ok(candidates.into_iter().find(|candidate| candidate.is_file()))
        }
    }
}
