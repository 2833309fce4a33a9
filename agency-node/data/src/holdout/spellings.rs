//! How the split treats the spellings of an identifier. It never puts one person on both sides, and depends on no reader.

use std::collections::BTreeSet;

use tributary_job::spec::DataSpec;

use super::ContentHash;
use crate::identifier::IdentifierRule;
use crate::source::Row;

/// The hash of an identifier from which a job derives a unit's split key. Distinct units with one hash are merely held out
/// together. A model keeps the hash that it was trained with, so none may change.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum IdentityHash {
    /// With `data.canonical_split`. It is the same for exact identifiers, so an agency's statement moves no unit. Like the
    /// older hash of keys, it also ignores zeros after a decimal mark, so an export that begins to write `17,00` moves none either.
    Canonical,
    /// Otherwise with `data.key_column`: it ignores case, leading zeros, and zeros after a decimal mark.
    OfKeySpelling,
    /// Otherwise: the text as it is written.
    #[default]
    OfSpelling,
}

impl IdentityHash {
    pub(crate) fn from_spec(spec: &DataSpec) -> Self {
        if spec.has_canonical_split() {
            Self::Canonical
        } else if spec.key_column.is_some() {
            Self::OfKeySpelling
        } else {
            Self::OfSpelling
        }
    }

    pub(crate) fn digest(self, spelling: &[u8]) -> u32 {
        match self {
            Self::Canonical => {
                let identifier = IdentifierRule::Canonical.identify(spelling);
                let zeros = identifier.iter().rev().take_while(|byte| **byte == b'0').count();
                match &identifier[..identifier.len() - zeros] {
                    [whole @ .., b'.' | b','] => ContentHash::digest(whole),
                    _ => ContentHash::digest(&identifier),
                }
            }
            Self::OfKeySpelling => {
                let text = String::from_utf8_lossy(spelling).to_lowercase();
                let text = text.trim();
                let whole = text.trim_end_matches('0').strip_suffix(['.', ',']).unwrap_or(text);
                ContentHash::digest(whole.trim_start_matches('0').as_bytes())
            }
            Self::OfSpelling => ContentHash::digest(spelling),
        }
    }

    /// Hashes the key at position `at` of a row, if it has one.
    pub(crate) fn digest_at(self, row: &Row, at: usize) -> Option<u32> {
        row.is_valid_identifier(at).then(|| self.digest(row.cell(at).text(&mut Vec::new())))
    }
}

/// The ways in which a table writes the identifier of each person, including those of rows that are not retained.
#[derive(Default)]
pub(crate) struct Spellings {
    hash: IdentityHash,
    /// For each person, a hash of the text of their first spelling, and its [`IdentityHash`].
    first: Vec<(u32, u32)>,
    /// Each person who has several spellings, with the [`IdentityHash`] of each.
    several: BTreeSet<(u32, u32)>,
}

impl Spellings {
    pub(crate) fn from_spec(spec: &DataSpec) -> Self {
        Self { hash: IdentityHash::from_spec(spec), ..Self::default() }
    }

    /// Takes note of a spelling. Persons must be numbered in the order of their first one.
    pub(crate) fn observe(&mut self, person: u32, spelling: &[u8]) {
        let text = ContentHash::digest(spelling);
        match self.first.get(person as usize) {
            None => self.first.push((text, self.hash.digest(spelling))),
            Some((first, hash)) if *first != text => {
                self.several.extend([(person, *hash), (person, self.hash.digest(spelling))]);
            }
            Some(_) => {}
        }
    }

    /// Frees what only [`Self::observe`] needs.
    pub(crate) fn finish(self) -> Self {
        Self { first: Vec::new(), ..self }
    }

    /// Returns the number of persons who have several spellings.
    pub(crate) fn count_respelled(&self) -> usize {
        BTreeSet::from_iter(self.several.iter().map(|(person, _)| person)).len()
    }

    /// Gives the `rows` of a person one of their split `keys`. `key` derives a split key from an [`IdentityHash`].
    ///
    /// Without `data.canonical_split` each spelling has its own key, and a person on both sides would be charged for only one.
    /// The greatest key holds a person out only if every spelling is held out, so no evaluation scores a person on whom an
    /// earlier stage has trained.
    pub(crate) fn keep_together(
        &self,
        (person, rows): (u32, &[u32]),
        keys: &mut [u32],
        key: impl Fn(u32) -> u32,
    ) {
        let of_rows = rows.iter().map(|row| keys[*row as usize]);
        let spellings = self.several.range((person, 0)..=(person, u32::MAX));
        let greatest = of_rows.chain(spellings.map(|(_, hash)| key(*hash))).max().unwrap_or(0);
        rows.iter().for_each(|row| keys[*row as usize] = greatest);
    }
}
