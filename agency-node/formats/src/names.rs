//! Column lookup by name.
//!
//! An exact match takes precedence. Otherwise a name matches regardless of case and of how accents and spaces are
//! encoded, provided that only one column matches in this way.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::error::DataError;
use tributary_settings::nearest::nearest;
use tributary_value::matching::fold;

/// Returns the normalised form that all spellings of a column name share.
pub fn column_key(name: &str) -> String {
    fold(name)
}

/// Appends a column to the list of columns to read, and returns the index of its cell in each row that is read.
pub fn push_column(wanted: &mut Vec<String>, column: &str) -> usize {
    wanted.push(column.to_owned());
    wanted.len() - 1
}

/// Returns a column's position in a selection, appending it only if it is absent.
pub fn push_unique_column(wanted: &mut Vec<String>, column: &str) -> usize {
    wanted.iter().position(|known| known == column).unwrap_or_else(|| push_column(wanted, column))
}

/// An index from column names to positions.
pub struct Names<'a> {
    names: Vec<&'a [u8]>,
    /// The position of each exact name, or `None` if the name occurs more than once.
    exact: HashMap<&'a [u8], Option<usize>>,
}

impl<'a> Names<'a> {
    /// Indexes the names, which are in column order.
    pub fn new(names: impl Iterator<Item = &'a [u8]>) -> Self {
        let names: Vec<&[u8]> = names.map(<[u8]>::trim_ascii).collect();
        let mut exact = HashMap::new();
        for (at, name) in names.iter().enumerate() {
            exact.entry(*name).and_modify(|position| *position = None).or_insert(Some(at));
        }
        Self { names, exact }
    }

    /// Returns a column's position.
    ///
    /// # Errors
    /// [`DataError::MissingColumn`] or [`DataError::AmbiguousColumn`].
    pub fn find(&self, column: &str) -> Result<usize, DataError> {
        let wanted = column.trim();
        let ambiguous = || DataError::AmbiguousColumn { column: column.to_owned() };
        match self.exact.get(wanted.as_bytes()) {
            Some(position) => return position.ok_or_else(ambiguous),
            None if self.names.is_empty() => {}
            None => {
                let key = fold(wanted);
                let matches_key = |name: &&[u8]| fold(&String::from_utf8_lossy(name)) == key;
                let mut found = (0..).zip(&self.names).filter(|(_, name)| matches_key(name));
                if let Some((position, _)) = found.next() {
                    return if found.next().is_none() { Ok(position) } else { Err(ambiguous()) };
                }
            }
        }
        let names: Vec<Cow<'_, str>> =
            self.names.iter().map(|name| String::from_utf8_lossy(name)).collect();
        let nearest = nearest(wanted, names.iter().map(AsRef::as_ref)).map(str::to_owned);
        Err(DataError::MissingColumn { column: column.to_owned(), nearest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_prefers_exact_names_then_ignores_case_and_spacing() {
        let names = ["Age ", "größe", "no\u{a0}of visits", "A", "a", "x", "x"];
        let names = Names::new(names.iter().map(|name| name.as_bytes()));
        let find = |column: &str| names.find(column);
        assert_eq!((find("Age").unwrap(), find("AGE").unwrap()), (0, 0));
        assert_eq!((find("gro\u{308}ße").unwrap(), find("No of  visits").unwrap()), (1, 2));
        assert_eq!((find("A").unwrap(), find("a").unwrap()), (3, 4));
        assert!(matches!(find("x"), Err(DataError::AmbiguousColumn { .. })));
        let missing = find("ages").unwrap_err().to_string();
        assert!(missing.ends_with("did you mean \"Age\"?"), "{missing}");
    }
}
