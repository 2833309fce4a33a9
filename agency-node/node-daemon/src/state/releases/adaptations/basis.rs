//! The *basis* of an adaptation: the datasets that it was made from, and a digest of each record that they had then.
//!
//! The digests tell a deletion from an export that only adds or reorders records. They are keyed with the node's secret, so
//! they say nothing but their number in a folder that has left the node. This module does not select records.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use aws_lc_rs::hmac;
use serde::{Deserialize, Serialize};
use tributary_data::records::SelectedRecords;
use tributary_data::source::{Number, Row, Table as _};
use tributary_files::{if_exists, save};

const FILE: &str = "basis.json";

/// What an adaptation was made from. It lies in the adaptation's folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis {
    /// The day of the adaptation, `YYYY-MM-DD`.
    pub date: String,
    /// The dataset whose mapping applied.
    pub dataset: String,
    /// That dataset, any other whose files were read, and those of an adaptation from which this one was made.
    pub tables: Vec<TableState>,
    /// A digest that only the same secret gives again.
    node: String,
}

/// A dataset at the time of an adaptation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableState {
    /// Its name.
    pub dataset: String,
    /// Its version, if that follows its rows.
    pub version: Option<String>,
    /// The columns that the digests cover.
    columns: Vec<String>,
}

/// A basis that has not been written yet.
#[derive(Debug)]
pub struct NewBasis {
    basis: Basis,
    key: hmac::Key,
    /// The sorted digests of each table, if it could be read.
    digests: Vec<Option<Vec<u64>>>,
}

impl Basis {
    /// Reads the basis in the folder of an adapted model. Only a node writes one.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read.
    pub fn read(folder: &Path) -> anyhow::Result<Option<Self>> {
        let path = folder.join(FILE);
        let remedy =
            || format!("cannot read {}: delete its folder, and adapt again", path.display());
        let text = if_exists(fs::read(&path)).with_context(remedy)?;
        text.map(|text| serde_json::from_slice(&text)).transpose().with_context(remedy)
    }

    /// Whether the node with this secret has made the adaptation.
    pub fn is_made_with(&self, secret: &[u8]) -> bool {
        self.node == identify(&derive_key(secret))
    }

    /// Returns one of the adaptation's datasets that is among `datasets`.
    pub fn find_among(&self, datasets: &BTreeSet<String>) -> Option<&str> {
        let mut own = self.tables.iter().map(|table| table.dataset.as_str());
        own.find(|name| datasets.contains(*name))
    }

    /// Counts the records that the table at `index` had, and that `records` lacks or has with other cells. `folder` is the
    /// adaptation's.
    ///
    /// # Errors
    /// If the table cannot be read now, or could not be read then.
    pub fn count_lost_records(
        &self,
        (folder, index): (&Path, usize),
        records: &SelectedRecords,
        secret: &[u8],
    ) -> anyhow::Result<usize> {
        anyhow::ensure!(self.is_made_with(secret), "the node's secret has changed");
        let stored = read_digests(folder, index)?;
        let (table, stored) =
            self.tables.get(index).zip(stored).context("it was unreadable at that time")?;
        let present = digest_records(records, &table.columns, &derive_key(secret))?;
        let mut present = present.into_iter().peekable();
        let is_lost = |digest: &u64| {
            while present.next_if(|other| other < digest).is_some() {}
            present.next_if_eq(digest).is_none()
        };
        Ok(stored.into_iter().filter(is_lost).count())
    }
}

impl NewBasis {
    /// Begins a basis without tables. `secret` is the node's.
    pub fn new(date: String, dataset: &str, secret: &[u8]) -> Self {
        let key = derive_key(secret);
        let basis =
            Basis { date, dataset: dataset.to_owned(), tables: Vec::new(), node: identify(&key) };
        Self { basis, key, digests: Vec::new() }
    }

    /// Notes a dataset's `records`, by those of the `wanted` columns that it has. A dataset that cannot be read is noted
    /// without digests, because the adaptation may read only another table.
    pub fn add(
        &mut self,
        (dataset, version): (&str, Option<String>),
        records: Option<&SelectedRecords>,
        wanted: &[String],
    ) {
        let records = records.filter(|records| records.columns().is_ok());
        let columns = records.map(|records| find_readable(records, wanted)).unwrap_or_default();
        let digests = records.and_then(|records| digest_records(records, &columns, &self.key).ok());
        self.digests.push(digests);
        self.basis.tables.push(TableState { dataset: dataset.to_owned(), version, columns });
    }

    /// Takes over the tables of the adaptation in `folder`, because a model that is adapted from it can still reveal their records.
    pub fn inherit(&mut self, earlier: &Basis, folder: &Path) {
        let has_same_key = earlier.node == self.basis.node;
        for (index, table) in earlier.tables.iter().enumerate() {
            self.digests.push(read_digests(folder, index).ok().flatten().filter(|_| has_same_key));
            self.basis.tables.push(table.clone());
        }
    }

    /// Writes the basis into the adaptation's folder, and returns it. Only their owner can read the files.
    ///
    /// # Errors
    /// From the file system.
    pub fn write(self, folder: &Path) -> anyhow::Result<Basis> {
        for (index, digests) in self.digests.iter().enumerate() {
            let Some(digests) = digests else { continue };
            let bytes: Vec<u8> = digests.iter().flat_map(|digest| digest.to_le_bytes()).collect();
            save(&digests_path(folder, index), &bytes, true)?;
        }
        save(&folder.join(FILE), &serde_json::to_vec(&self.basis)?, true)?;
        Ok(self.basis)
    }
}

/// Returns those of the `wanted` columns that can be read. A table's list of columns does not tell: a folder's omits the pixels of
/// its pictures, and JSON lines have none.
fn find_readable(records: &SelectedRecords, wanted: &[String]) -> Vec<String> {
    if records.check_columns(wanted).is_ok() {
        return wanted.to_vec();
    }
    if wanted.len() <= 1 {
        return Vec::new();
    }
    let (first, second) = wanted.split_at(wanted.len() / 2);
    [find_readable(records, first), find_readable(records, second)].concat()
}

/// Returns the sorted digests of all readable records. A number has the same digest however it is written.
fn digest_records(
    records: &SelectedRecords,
    columns: &[String],
    key: &hmac::Key,
) -> anyhow::Result<Vec<u64>> {
    let mut table = records.open_mapped()?;
    table.select(columns)?;
    let (mut row, mut scratch, mut content) = (Row::default(), Vec::new(), Vec::new());
    let mut digests = Vec::new();
    while table.next(&mut row)? {
        if row.defect().is_some() {
            continue;
        }
        content.clear();
        for at in 0..columns.len() {
            if let Number::Finite(number) = row.number(at) {
                content.push(0);
                content.extend(number.to_le_bytes());
            } else {
                let text = row.codes_text(at, &mut scratch);
                content.push(1);
                content.extend((text.len() as u64).to_le_bytes());
                content.extend(text);
            }
        }
        let tag = hmac::sign(key, &content);
        digests.extend(tag.as_ref().first_chunk().copied().map(u64::from_le_bytes));
    }
    digests.sort_unstable();
    Ok(digests)
}

fn derive_key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &[b"tributary/adaptation-basis/v1", secret].concat())
}

/// Returns a digest that no record has, because a record's content never begins with this byte.
fn identify(key: &hmac::Key) -> String {
    hex::encode(hmac::sign(key, &[2]))
}

fn read_digests(folder: &Path, index: usize) -> std::io::Result<Option<Vec<u64>>> {
    let Some(stored) = if_exists(fs::read(digests_path(folder, index)))? else { return Ok(None) };
    Ok(Some(stored.as_chunks::<8>().0.iter().copied().map(u64::from_le_bytes).collect()))
}

fn digests_path(folder: &Path, index: usize) -> PathBuf {
    folder.join(format!("basis-{index}.bin"))
}
