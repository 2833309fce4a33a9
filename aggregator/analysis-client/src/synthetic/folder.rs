//! The output folder of `synthesize`. An index lists the files that the command has written, so that no other file is
//! overwritten by accident.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use tributary_catalogue::CARD_FILE_SUFFIX;

/// The file that maps each written path to the checksum of its content.
const INDEX_FILE: &str = ".synthetic-files.json";

const README: &str = "README.md";

/// The offset basis of 64-bit FNV-1a. The checksum guards against accidents, not against forgery.
const EMPTY_CHECKSUM: u64 = 0xcbf2_9ce4_8422_2325;

/// Returns each agency's name with the number of rows that it declares for the real table, if `root` is a synthetic
/// folder with exactly these agencies. Default time intervals and forecasts depend on these numbers, so a rehearsal uses
/// them instead of the numbers of synthetic rows.
///
/// # Errors
/// If the folder's file of declared numbers is damaged.
pub fn read_declared_sizes(
    root: &Path,
    table: &str,
    agencies: &[String],
) -> anyhow::Result<Option<Vec<(String, u64)>>> {
    let path = root.join(sizes_path(table));
    let Ok(bytes) = fs::read(&path) else { return Ok(None) };
    let declared: Vec<(String, u64)> = serde_json::from_slice(&bytes).with_context(|| {
        format!("{} is damaged: delete it, or run `synthesize` again", path.display())
    })?;
    let find = |agency: &String| declared.iter().find(|(name, _)| name == agency).cloned();
    let sizes: Option<Vec<(String, u64)>> = agencies.iter().map(find).collect();
    Ok(sizes.filter(|sizes| sizes.len() == declared.len()))
}

/// An output folder that has been checked for writing the files of `table`.
pub(super) struct OutputFolder {
    root: PathBuf,
    table: String,
    /// The checksum of each written file, by its relative path with `/` separators.
    checksums: BTreeMap<String, u64>,
}

impl OutputFolder {
    /// Checks that writing the table's files would replace only files that this command wrote, unless `force` is set.
    /// Nothing is written yet. `agencies` holds each agency's name and declared row count. `has_measurement` says
    /// whether the table's files include the measurement: the noisy counts from which the rows are generated.
    pub(super) fn open(
        root: &Path,
        table: &str,
        agencies: &[(String, u64)],
        has_measurement: bool,
        force: bool,
    ) -> anyhow::Result<Self> {
        for name in agencies.iter().map(|(name, _)| name.as_str()).chain([table]) {
            ensure!(
                is_file_name(name),
                "{name:?} cannot be the name of a file or folder, so the table cannot be written"
            );
        }
        if let Some(existing) = root.ancestors().find(|path| path.exists()) {
            ensure!(
                existing.is_dir(),
                "--out {}: {} is not a folder",
                root.display(),
                existing.display()
            );
        }
        // Without a readable index, every existing file counts as not written by this command.
        let written = fs::read(root.join(INDEX_FILE))
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default();
        let folder = Self { root: root.to_owned(), table: table.to_owned(), checksums: written };
        let mut paths = Vec::new();
        for (agency, _) in agencies {
            folder.check_agency(agency)?;
            paths.push(folder.table_path(agency));
        }
        paths.extend([README.to_owned(), folder.card_path(), sizes_path(table)]);
        paths.extend(has_measurement.then(|| folder.measurement_path()));
        for relative_path in paths {
            let path = root.join(&relative_path);
            let Ok(metadata) = path.symlink_metadata() else { continue };
            ensure!(!metadata.is_dir(), "{} is a folder: choose another --out", path.display());
            ensure!(
                force || folder.is_unchanged(&relative_path),
                "{} was not written by this command, or was changed since: choose another --out, or overwrite it with --replace",
                path.display()
            );
        }
        Ok(folder)
    }

    pub(super) fn write_readme(&mut self, text: &str) -> anyhow::Result<PathBuf> {
        self.write(README.to_owned(), text.as_bytes())
    }

    pub(super) fn write_card(&mut self, text: &str) -> anyhow::Result<PathBuf> {
        self.write(self.card_path(), text.as_bytes())
    }

    /// Saves the number of rows that each real agency declares.
    pub(super) fn write_sizes(&mut self, agencies: &[(String, u64)]) -> anyhow::Result<PathBuf> {
        self.write(sizes_path(&self.table), &serde_json::to_vec(agencies)?)
    }

    pub(super) fn write_measurement(&mut self, content: &[u8]) -> anyhow::Result<PathBuf> {
        self.write(self.measurement_path(), content)
    }

    pub(super) fn write_table(&mut self, agency: &str, content: &[u8]) -> anyhow::Result<PathBuf> {
        self.write(self.table_path(agency), content)
    }

    /// Removes the unchanged files that an earlier run wrote for agencies that are not in `agencies`. Keeping them
    /// would mix the rows of two runs in one table.
    pub(super) fn remove_stale_tables(&mut self, agencies: &[(String, u64)]) -> anyhow::Result<()> {
        let earlier: Vec<String> = self
            .checksums
            .keys()
            .filter_map(|path| Some(path.split_once('/')?.0.to_owned()))
            .collect();
        for agency in earlier.iter().filter(|earlier| {
            is_file_name(earlier) && agencies.iter().all(|(name, _)| name != *earlier)
        }) {
            let relative_path = self.table_path(agency);
            if self.check_agency(agency).is_ok() && self.is_unchanged(&relative_path) {
                let path = self.root.join(&relative_path);
                fs::remove_file(&path)
                    .with_context(|| format!("cannot remove {}", path.display()))?;
                self.checksums.remove(&relative_path);
                // This fails, as intended, if the folder has other files.
                let _ = fs::remove_dir(self.root.join(agency));
            }
        }
        self.save_index()
    }

    fn table_path(&self, agency: &str) -> String {
        format!("{agency}/{}.csv", self.table)
    }

    fn card_path(&self) -> String {
        format!("{}{CARD_FILE_SUFFIX}", self.table)
    }

    fn measurement_path(&self) -> String {
        format!("{}.measurement.json", self.table)
    }

    /// Rejects an agency folder that is a symbolic link, which could point outside the output folder, or that holds the
    /// table in another format, which may be the real data.
    fn check_agency(&self, agency: &str) -> anyhow::Result<()> {
        let path = self.root.join(agency);
        let Ok(metadata) = path.symlink_metadata() else { return Ok(()) };
        ensure!(
            metadata.is_dir(),
            "{} is a file or a link, not a folder: choose another --out",
            path.display()
        );
        for entry in
            fs::read_dir(&path).with_context(|| format!("cannot read {}", path.display()))?
        {
            let entry = entry?;
            let name = entry.file_name();
            let extension =
                name.to_str().and_then(|name| name.strip_prefix(&self.table)?.strip_prefix('.'));
            if extension.is_some_and(|extension| !extension.ends_with("csv")) {
                bail!(
                    "{} may hold the real table, and synthetic rows must not be written to the same folder: choose \
                     another --out",
                    entry.path().display()
                );
            }
        }
        Ok(())
    }

    fn is_unchanged(&self, relative_path: &str) -> bool {
        let path = self.root.join(relative_path);
        let is_file = path.symlink_metadata().is_ok_and(|metadata| metadata.is_file());
        is_file
            && self
                .checksums
                .get(relative_path)
                .is_some_and(|known| file_checksum(&path).is_ok_and(|found| found == *known))
    }

    fn write(&mut self, relative_path: String, content: &[u8]) -> anyhow::Result<PathBuf> {
        let path = self.root.join(&relative_path);
        fs::create_dir_all(path.parent().unwrap_or(&self.root))
            .and_then(|()| tributary_files::replace(&path, content, None))
            .with_context(|| format!("cannot write {}", path.display()))?;
        self.checksums.insert(relative_path, extend_checksum(EMPTY_CHECKSUM, content));
        self.save_index()?;
        Ok(path)
    }

    fn save_index(&self) -> anyhow::Result<()> {
        let path = self.root.join(INDEX_FILE);
        tributary_files::replace(&path, &serde_json::to_vec(&self.checksums)?, None)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

fn sizes_path(table: &str) -> String {
    format!("{table}.declared.json")
}

/// Returns whether a name is a single, non-hidden path component on every platform.
fn is_file_name(name: &str) -> bool {
    let is_special = |letter: char| letter.is_control() || matches!(letter, '/' | '\\' | ':');
    (1..=200).contains(&name.len()) && !name.starts_with('.') && !name.contains(is_special)
}

/// Continues a 64-bit FNV-1a checksum with `bytes`.
fn extend_checksum(checksum: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(checksum, |checksum, &byte| {
        (checksum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

fn file_checksum(path: &Path) -> io::Result<u64> {
    let (mut file, mut buffer, mut checksum) =
        (fs::File::open(path)?, vec![0; 1 << 16], EMPTY_CHECKSUM);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(checksum),
            length => checksum = extend_checksum(checksum, &buffer[..length]),
        }
    }
}
