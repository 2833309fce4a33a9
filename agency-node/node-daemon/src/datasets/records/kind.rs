//! The kinds of dataset source (file formats and PostgreSQL), with their names in the state database and on the command
//! line.

use std::sync::Arc;

use tributary_data::records::Source;
use tributary_data::source::Format;

use super::postgres;

/// The kind of a dataset's source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Kind {
    /// A file whose format is determined by the mapping or the file name.
    #[default]
    File,
    /// A file of this format.
    Format(Format),
    /// A PostgreSQL query, described by a configuration file.
    Postgres,
}

impl Kind {
    /// Names on the command line.
    pub const NAMES: [&'static str; 9] =
        ["csv", "jsonl", "parquet", "numpy", "xlsx", "fixed", "texts", "pictures", "postgres"];

    /// Parses a kind's name. The empty name means a file.
    ///
    /// # Errors
    /// If there is no such kind.
    pub fn parse(name: &str) -> Result<Self, String> {
        match name {
            "" => Ok(Self::File),
            "csv" => Ok(Self::Format(Format::Csv)),
            "jsonl" => Ok(Self::Format(Format::Jsonl)),
            "parquet" => Ok(Self::Format(Format::Parquet)),
            "numpy" => Ok(Self::Format(Format::Numpy)),
            "xlsx" => Ok(Self::Format(Format::Xlsx)),
            "fixed" => Ok(Self::Format(Format::Fixed)),
            "texts" => Ok(Self::Format(Format::Texts)),
            "pictures" => Ok(Self::Format(Format::Images)),
            "postgres" => Ok(Self::Postgres),
            other => Err(format!(
                "unknown kind of source {other:?}; the supported kinds are {}",
                Self::NAMES.join(", ")
            )),
        }
    }
}

impl From<Kind> for Source {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::File => Self::File,
            Kind::Format(format) => Self::Format(format),
            Kind::Postgres => Self::External(Arc::new(postgres::Database::default())),
        }
    }
}
