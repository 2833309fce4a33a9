//! Names in a sentence, of which there may be too many.

/// The first `most` with commas between them, as in `nih, cdc and 3 more`; `None` if there is none.
pub(crate) fn some_of<T: AsRef<str>>(
    all: impl IntoIterator<Item = T>,
    most: usize,
) -> Option<String> {
    let mut all = all.into_iter().map(|name| name.as_ref().to_owned());
    let named = all.by_ref().take(most).reduce(|named, next| format!("{named}, {next}"))?;
    Some(match all.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    })
}
