//! The published codebooks, which agencies receive with their invitations or when they enrol.
//!
//! They are kept in one file in the data directory, or in the identity folder of a remote operator.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tributary_catalogue::SharedCodebook;
use tributary_wire::DatasetName;
use tributary_wire::limits::{MAX_CODEBOOKS, MAX_CODEBOOKS_BYTES};

/// The name of the file.
pub const FILE: &str = "codebooks.toml";

/// The codebooks of one folder.
#[derive(Debug)]
pub struct Codebooks {
    file: PathBuf,
    /// The TOML text of each dataset's codebook.
    pub texts: BTreeMap<String, String>,
}

impl Codebooks {
    /// Reads the codebooks of a data directory or an identity folder.
    ///
    /// # Errors
    /// If the file exists, but cannot be read.
    pub fn load(folder: &Path) -> anyhow::Result<Self> {
        let file = folder.join(FILE);
        let mut texts = BTreeMap::new();
        if file.exists() {
            texts = toml::from_str(&tributary_files::read_text(&file)?).with_context(|| {
                format!("{} is damaged: delete it and publish the codebooks again", file.display())
            })?;
        }
        Ok(Self { file, texts })
    }

    /// Adds or replaces a dataset's codebook, without saving.
    ///
    /// # Errors
    /// If the codebook is invalid, or the codebooks could no longer be delivered.
    pub fn insert(&mut self, dataset: &DatasetName, text: &str) -> anyhow::Result<()> {
        let shared = SharedCodebook::from_toml(text)?;
        shared.to_published()?;
        self.texts.insert(dataset.to_string(), shared.to_toml()?);
        self.to_published().map(drop)
    }

    /// Returns each dataset's codebook in the form that agencies receive.
    ///
    /// # Errors
    /// If a codebook is invalid, or they do not fit into one message.
    pub fn to_published(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let mut published = BTreeMap::new();
        for (dataset, text) in &self.texts {
            let in_file = || format!("{}: {dataset}", self.file.display());
            let text = SharedCodebook::from_toml(text).and_then(|shared| shared.to_published());
            let dataset = DatasetName::new(dataset.as_str()).with_context(in_file)?;
            published.insert(dataset.to_string(), text.with_context(in_file)?);
        }
        let bytes: usize = published.values().map(String::len).sum();
        ensure!(
            published.len() <= MAX_CODEBOOKS && bytes <= MAX_CODEBOOKS_BYTES,
            "an invitation carries at most {MAX_CODEBOOKS} codebooks, of {} KiB in all: `tributary aggregator codebook \
             DATASET --withdraw` removes one",
            MAX_CODEBOOKS_BYTES >> 10
        );
        Ok(published)
    }

    /// Writes the file.
    ///
    /// # Errors
    /// From the file system.
    pub fn save(&self) -> anyhow::Result<()> {
        Ok(tributary_files::save(&self.file, toml::to_string(&self.texts)?.as_bytes(), false)?)
    }
}
