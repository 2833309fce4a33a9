//! Finds twins by their names: the files that seem to hold the same records in several formats, such as `report.docx`
//! and `report.pdf`, or `csv/2025.csv` and `parquet/2025.parquet`.
//!
//! The results depend on records, so they never change how a node reads a registered folder.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};
use std::path::Path;

use super::file_type::{FileType, extension, file_name};
use crate::unpacked_name;

/// The formats, from the one that is read best. A photograph is a JPEG file more often than its mask is.
const PREFERENCE: &str = "parquet pq csv tsv jsonl ndjson xlsx xlsm json npz npy jpg jpeg png txt text md rst docx docm \
    html htm xhtml mht mhtml eml rtf pdf";

/// Further words by which a folder is named after the format of its files.
const PROGRAMS: [&str; 4] = ["word", "doc", "excel", "mail"];

/// The number of names that two other folders must have in common, in different formats, to be folders of twins.
const MIN_COMMON_NAMES: usize = 3;

/// What a relative path says about its file's records.
pub(super) struct Name {
    /// The folder in lower case, without the words that name a format.
    pub(super) folder: String,
    /// The name in lower case, without its extensions.
    pub(super) stem: String,
    /// The extensions that name the format, such as `pdf` or `csv.gz`.
    pub(super) format: String,
    /// Whether the file is a text, a picture or a table.
    class: Option<Discriminant<FileType>>,
}

impl Name {
    pub(super) fn new(path: &str) -> Self {
        let path = path.to_lowercase();
        let name = file_name(&path);
        let mut stem = unpacked_name(Path::new(name)).with_extension("");
        let format = name.get(stem.as_os_str().len() + 1..).unwrap_or_default().to_owned();
        // As in `report.docx.pdf`.
        if is_format(&extension(&stem)) {
            stem.set_extension("");
        }
        let names_format = |word: &str| is_format(word) || PROGRAMS.contains(&word);
        let words = path.strip_suffix(name).unwrap_or_default().split(['/', '_', '-', ' ']);
        let words = words.filter(|word| {
            !word.is_empty() && !names_format(word.strip_suffix('s').unwrap_or(word))
        });
        let class = match FileType::from_name(name) {
            FileType::Annotation | FileType::Unknown => None,
            FileType::Document => Some(FileType::Text),
            other => Some(other),
        };
        Self {
            folder: Vec::from_iter(words).join("/"),
            stem: stem.to_string_lossy().into_owned(),
            format,
            class: class.as_ref().map(discriminant),
        }
    }

    /// Returns the stem without the ending that a file manager gives to a copy, as in `report (1)` or `report - copy`.
    pub(super) fn original_stem(&self) -> &str {
        let numbered = self.stem.strip_suffix(')').and_then(|stem| stem.rsplit_once('('));
        let numbered = numbered.filter(|(_, number)| number.parse::<u32>().is_ok());
        let stem = numbered.map_or(self.stem.as_str(), |(stem, _)| stem).trim_end();
        stem.strip_suffix("copy").map_or(stem, |stem| stem.trim_end_matches([' ', '-', '_']))
    }

    /// Lower is better.
    pub(super) fn rank(&self) -> (usize, bool) {
        let (inner, packing) = self.format.split_once('.').unwrap_or((&self.format, ""));
        let position = PREFERENCE.split(' ').position(|known| known == inner);
        (position.unwrap_or(usize::MAX), !packing.is_empty())
    }
}

/// Returns the positions of each group of twins, from the file that is read best.
pub(super) fn find_twins(names: &[Name]) -> Vec<Vec<usize>> {
    let mut by_stem: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, name) in names.iter().enumerate().filter(|(_, name)| name.class.is_some()) {
        by_stem.entry(&name.stem).or_default().push(at);
    }
    let are_twins =
        |a: usize, b: usize| names[a].class == names[b].class && names[a].format != names[b].format;
    let (mut groups, mut by_folders) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for mut namesakes in by_stem.into_values() {
        namesakes.sort_by_key(|at| (&names[*at].folder, names[*at].rank()));
        let is_together = |a: &usize, b: &usize| {
            names[*a].folder == names[*b].folder && names[*a].class == names[*b].class
        };
        let together = namesakes.chunk_by(is_together);
        let twins = together.filter(|files| files.iter().any(|at| are_twins(files[0], *at)));
        groups.extend(twins.map(<[usize]>::to_vec));
        // The pictures of two classes are often numbered alike.
        if let [a, b] = namesakes[..]
            && are_twins(a, b)
            && names[a].folder != names[b].folder
            && names[a].class != Some(discriminant(&FileType::Picture))
        {
            namesakes.sort_by_key(|at| names[*at].rank());
            by_folders.entry((&names[a].folder, &names[b].folder)).or_default().push(namesakes);
        }
    }
    groups.extend(by_folders.into_values().filter(|all| all.len() >= MIN_COMMON_NAMES).flatten());
    groups
}

fn is_format(word: &str) -> bool {
    PREFERENCE.split(' ').any(|known| known == word)
}
