//! Limits on what archives and workbooks may unpack to, so that a small file cannot occupy a node for hours or fill its memory.

const MIB: u64 = 1 << 20;

/// Maximum size of an unpacked table. It allows over 1,000 bytes for each of the 52 million rows that a job can use.
const MAX_ARCHIVE_BYTES: u64 = 64 << 30;

/// Maximum accepted ratio of unpacked to packed size. Typical tables have a ratio of 5 to 50, and the deflate algorithm
/// cannot exceed 1,032.
const MAX_EXPANSION: u64 = 200;

/// Unpacked size up to which any ratio is accepted.
const EXPANSION_ALLOWANCE: u64 = 32 * MIB;

/// Maximum size of an unpacked workbook. It allows about 50 columns at Excel's limit of 1,048,576 rows.
const MAX_WORKBOOK_BYTES: u64 = 2048 * MIB;

/// Maximum unpacked size of a workbook's shared-string table. That table stores each distinct text once, and is held in
/// memory.
const MAX_SHARED_STRINGS_BYTES: u64 = 256 * MIB;

/// Maximum size of each other workbook part that is held in memory: styles, the list of sheets, relationships.
const MAX_METADATA_BYTES: u64 = 32 * MIB;

/// Checks the sizes of a gzip file or zip member, in bytes. The error is a message for the user.
pub(super) fn check_archive(packed: u64, unpacked: u64) -> Result<(), String> {
    check(packed, unpacked, MAX_ARCHIVE_BYTES)
        .map_err(|excess| format!("the archive {excess}: unpack it, and use the unpacked file"))
}

/// Checks a workbook against the size limits. `packed` is the size of its file, and `parts` has the name and unpacked
/// size of each zip member. The error is a message for the user.
pub(crate) fn check_workbook(packed: u64, parts: &[(String, u64)]) -> Result<(), String> {
    let refusal = |excess: String| format!("the workbook {excess}: save the sheet as CSV");
    let unpacked = parts.iter().fold(0, |sum: u64, (_, size)| sum.saturating_add(*size));
    check(packed, unpacked, MAX_WORKBOOK_BYTES).map_err(refusal)?;
    for (name, size) in parts {
        let name = name.to_lowercase();
        let metadata_suffixes = ["styles.xml", "workbook.xml", "theme1.xml", ".rels"];
        let (what, limit) = match name {
            _ if name.ends_with("sharedstrings.xml") => {
                ("distinct strings", MAX_SHARED_STRINGS_BYTES)
            }
            _ if metadata_suffixes.iter().any(|end| name.ends_with(end)) => {
                ("styles or other metadata", MAX_METADATA_BYTES)
            }
            _ => continue,
        };
        if *size > limit {
            return Err(refusal(format!("has more than {} MiB of {what}", limit / MIB)));
        }
    }
    Ok(())
}

fn check(packed: u64, unpacked: u64, limit: u64) -> Result<(), String> {
    if unpacked > limit {
        return Err(format!("unpacks to more than the limit of {} GiB", limit >> 30));
    }
    if unpacked > EXPANSION_ALLOWANCE.max(packed.saturating_mul(MAX_EXPANSION)) {
        return Err(format!(
            "expands to more than {MAX_EXPANSION} times its size, which is the limit"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_inclusive() {
        for (packed, limit, expected) in [
            (1, 32 * MIB, "200 times"),
            (MIB, 200 * MIB, "200 times"),
            (8 << 30, 64 << 30, "64 GiB"),
        ] {
            assert_eq!(check_archive(packed, limit), Ok(()));
            assert!(check_archive(packed, limit + 1).unwrap_err().contains(expected));
        }
        for (name, limit, expected) in [
            ("xl/worksheets/sheet1.xml", 2048 * MIB, "2 GiB"),
            ("xl/sharedStrings.xml", 256 * MIB, "256 MiB of distinct strings"),
            ("xl/styles.xml", 32 * MIB, "32 MiB of styles"),
        ] {
            let check = |size| check_workbook(100 * MIB, &[(name.to_owned(), size)]);
            assert_eq!(check(limit), Ok(()));
            assert!(check(limit + 1).unwrap_err().contains(expected));
        }
    }
}
