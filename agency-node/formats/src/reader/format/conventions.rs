//! Conventions that several file formats share: how documentation is named, and how a report is captioned.

/// Words that name documentation, in lower case.
const DOCUMENTATION: [&str; 22] = [
    "readme",
    "license",
    "licence",
    "notes",
    "footnotes",
    "about",
    "cover",
    "contents",
    "instructions",
    "legend",
    "codebook",
    "dictionary",
    "datadictionary",
    "metadata",
    "documentation",
    "description",
    "descriptions",
    "definitions",
    "glossary",
    "methodology",
    "variablelist",
    "changelog",
];

/// Returns the only one of `tables` that is not named like documentation. Names that consist of a word such as
/// "Notes" are set aside first, and then names that contain one, such as "Variable Descriptions". "Notes" is a table
/// in "Clinical notes", so that word counts only in "Table notes" and the like.
pub(super) fn only_table<T>(tables: &[T], name: impl Fn(&T) -> &str) -> Option<&T> {
    let words = |table: &T| -> Vec<String> {
        let words = name(table).split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
        words.map(str::to_lowercase).collect()
    };
    let is_listed = |word: &String| DOCUMENTATION.contains(&word.as_str());
    let is_documentation = |table: &T| is_listed(&words(table).concat());
    let mentions_documentation = |table: &T| {
        let words = words(table);
        let is_about_data =
            |word: &String| ["table", "data", "technical", "release"].contains(&word.as_str());
        let counts = |word: &&String| {
            !["notes", "cover", "contents"].contains(&word.as_str())
                || words.iter().any(is_about_data)
        };
        is_documentation(table) || words.iter().filter(counts).any(is_listed)
    };
    let only = |is_set_aside: &dyn Fn(&T) -> bool| {
        let mut rest = tables.iter().filter(|table| !is_set_aside(table));
        rest.next().filter(|_| rest.next().is_none())
    };
    only(&|_| false).or_else(|| only(&is_documentation)).or_else(|| only(&mentions_documentation))
}

/// Returns whether the non-empty cells of a row are captions with their values, as in `Report: | Admissions | Run
/// date: | 2024-05-01`, given for each cell whether it ends with a colon.
pub(super) fn is_caption_row(ends_with_colon: impl Iterator<Item = bool>) -> bool {
    let mut cells = 0;
    let mut cells_in_order = ends_with_colon.enumerate().inspect(|_| cells += 1);
    cells_in_order.all(|(at, has_colon)| has_colon == (at % 2 == 0)) && cells > 1
}
