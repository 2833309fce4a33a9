//! A public list of codes with their titles, as `--codes` names it. This module reads no file.

use std::collections::{BTreeSet, HashSet};

use tributary_settings::nearest::nearest;
use tributary_value::matching::fold;

/// A list of codes for one or several targets. It is empty if the user has named none.
#[derive(Debug, Clone, Default)]
pub struct CodeList {
    codes: Vec<Code>,
}

/// One row of a list of codes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Code {
    /// The target's column. It is empty in a list for a job's only target.
    pub target: String,
    /// The text of the cells that hold the code.
    pub code: String,
    /// What the code means, or an empty text. Several codes may share a title.
    pub title: String,
}

impl CodeList {
    /// Checks the rows of a list.
    ///
    /// # Errors
    /// If the list is empty, a row has no code, a target has a code twice, or only some rows name a target.
    pub fn new(codes: Vec<Code>) -> Result<Self, String> {
        let first = codes.first().ok_or("the list has no codes")?;
        let mut seen = HashSet::new();
        for (row, Code { target, code, .. }) in (1..).zip(&codes) {
            if code.is_empty() {
                return Err(format!("row {row} has no code: fill it in, or remove the row"));
            }
            if target.is_empty() != first.target.is_empty() {
                return Err(format!("only one of rows 1 and {row} names a target: name it in all"));
            }
            if !seen.insert((fold(target), code)) {
                return Err(format!("row {row} repeats the code {code:?}: list each code once"));
            }
        }
        Ok(Self { codes })
    }

    /// Whether there is no list.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.codes.is_empty()
    }

    /// Returns the codes of a target, in the order of the list.
    #[must_use]
    pub fn of_target(&self, column: &str) -> Vec<&Code> {
        let key = fold(column);
        let applies = |code: &&Code| code.target.is_empty() || fold(&code.target) == key;
        self.codes.iter().filter(applies).collect()
    }

    /// Checks that the list says which of `targets` its codes belong to.
    pub(crate) fn check_targets(&self, targets: &[&String]) -> Result<(), String> {
        let Some(Code { target: first, .. }) = self.codes.first() else { return Ok(()) };
        if first.is_empty() && targets.len() > 1 {
            return Err("the job has several targets, so the list of --codes needs a column \"target\" that names the \
                target of each code".into());
        }
        if !targets.is_empty() && targets.iter().all(|name| self.of_target(name).is_empty()) {
            return Err(format!(
                "the list of --codes has codes for other targets, such as {first:?}, but none for {targets:?}: correct its \
                 column \"target\", or remove --codes"
            ));
        }
        // A list may also serve other jobs, so only a name that resembles a target without codes is a mistake.
        let is_other = |name: &&str| targets.iter().all(|target| fold(target) != fold(name));
        let others = BTreeSet::from_iter(self.codes.iter().map(|code| code.target.as_str()));
        for name in targets.iter().filter(|name| self.of_target(name).is_empty()) {
            if let Some(similar) = nearest(name, others.iter().copied().filter(is_other)) {
                return Err(format!(
                    "the list of --codes has codes for {similar:?}, but none for the target {name:?}: correct its column \
                     \"target\", or remove those rows"
                ));
            }
        }
        Ok(())
    }
}
