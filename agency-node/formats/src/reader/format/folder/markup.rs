//! Recognises the documents whose bytes are not the text that their reader sees, and which need `tributary convert`.

use std::path::Path;

/// The converter has the same list, in `python/src/tributary/_documents/formats.py`.
const EXTENSIONS: &str = "pdf docx docm doc odt rtf html htm xhtml mht mhtml eml msg mbox";

/// Whether a file is named like such a document.
pub(super) fn has_document_name(file: &Path) -> bool {
    let extension = file.extension().unwrap_or_default();
    EXTENSIONS.split(' ').any(|known| extension.eq_ignore_ascii_case(known))
}

/// Refuses a file that is named or begins like such a document, with a phrase that follows the file's name.
///
/// # Errors
/// If the file needs conversion.
pub fn check_plain(file: &Path, bytes: &[u8]) -> Result<(), &'static str> {
    let begins_with = |signature: &str| {
        let start = bytes.trim_ascii_start().get(..signature.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(signature.as_bytes()))
    };
    if begins_with("%PDF-") {
        return Err("is a PDF file: extract the folder's texts with `tributary convert`");
    }
    if has_document_name(file) || ["{\\rtf", "<!doctype html", "<html"].into_iter().any(begins_with)
    {
        return Err(
            "is a document with markup: extract the folder's texts with `tributary convert`",
        );
    }
    Ok(())
}

/// Returns the name of the document whose text `tributary convert` writes to `name`. It inverts that command's `text_name`.
pub(super) fn source_name(name: &str) -> &str {
    let is_converted = has_document_name(Path::new(name.trim_end_matches(".txt")));
    name.strip_suffix(".txt").filter(|_| is_converted).unwrap_or(name)
}
