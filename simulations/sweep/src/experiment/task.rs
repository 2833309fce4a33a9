//! A subset of a sweep's cells (the points of its settings grid), for one of several processes that share a results
//! folder.

use std::str::FromStr;

/// Task K of N, written `K/N`. It consists of the cells whose zero-based index modulo N is K.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Task {
    index: usize,
    count: usize,
}

impl Task {
    /// Whether the cell with this zero-based index belongs to the task.
    pub fn has(self, cell: usize) -> bool {
        cell % self.count == self.index
    }
}

impl FromStr for Task {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(index, count)| {
            let (index, count): (usize, usize) = (index.parse().ok()?, count.parse().ok()?);
            (index < count).then_some(Self { index, count })
        });
        parts.ok_or_else(|| "expected K/N, with K from 0 to N - 1, such as 0/4".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cell_belongs_to_exactly_one_task() {
        let tasks = ["0/3", "1/3", "2/3"].map(|text| text.parse::<Task>().unwrap());
        for cell in 0..10 {
            assert_eq!(tasks.iter().filter(|task| task.has(cell)).count(), 1, "{cell}");
        }
        for wrong in ["3/3", "0/0", "1", "1/", "-1/3", "a/b"] {
            assert!(wrong.parse::<Task>().is_err(), "{wrong}");
        }
    }
}
