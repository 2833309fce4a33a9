//! The encoding of the optional lists of integers that a model state keeps, so that the quorum's signature covers them.

/// A kind of list, with the tag that starts it. Read as a float, a tag is far below any valid adaptive clip factor,
/// which may occupy the same position.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Section(pub(crate) &'static [u8; 8]);

/// The counts of rows from the statistics round.
pub(crate) const ROW_COUNTS: Section = Section(b"TRBROWS1");

/// The sums of the centring rounds.
pub(crate) const CENTRING_SUMS: Section = Section(b"TRBMEAN1");

/// The counts of privacy units from training rounds.
pub(crate) const RECOUNTS: Section = Section(b"TRBUNIT1");

/// The evidence that targets have lost their labels.
pub(crate) const LABEL_WATCHES: Section = Section(b"TRBLABL1");

impl Section {
    /// Appends the canonical little-endian encoding of a list, if there is one: the tag, the length, and the values.
    pub(crate) fn encode_into(self, values: Option<&[i64]>, out: &mut Vec<u8>) {
        let Some(values) = values else { return };
        out.extend_from_slice(self.0);
        out.extend_from_slice(&(values.len() as u32).to_le_bytes());
        out.extend(values.iter().flat_map(|value| value.to_le_bytes()));
    }

    /// Decodes the list if the bytes start with it, and returns the remaining bytes. Returns `None` if it is cut off.
    pub(crate) fn decode(self, bytes: &[u8]) -> Option<(Option<Vec<i64>>, &[u8])> {
        let Some(section) = bytes.strip_prefix(self.0) else { return Some((None, bytes)) };
        let (length, rest) = section.split_first_chunk()?;
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        let (values, rest) = rest.split_at_checked(length.checked_mul(8)?)?;
        Some((Some(values.as_chunks().0.iter().copied().map(i64::from_le_bytes).collect()), rest))
    }

    /// Returns the encoded size of a list with this length, or 0 without a list.
    pub(crate) fn encoded_len(self, length: Option<usize>) -> usize {
        length.map_or(0, |length| self.0.len() + 4 + 8 * length)
    }
}
