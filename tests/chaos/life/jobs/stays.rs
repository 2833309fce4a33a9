//! Made-up hospital stays with a known risk of readmission, and the changes between two exports of them.

use std::fmt::Write as _;

use crate::draw::ChaosRng;

/// The card of the table, without a key.
pub(super) const CARD: &str = r#"title = "Hospital stays"
description = "Made-up stays."
contact = { name = "Data office", email = "data@agency.example" }
terms = { permission = "GRU" }
columns.age.number = { min = 0, max = 110 }
columns.days.number = { min = 0, max = 30 }
columns.sex.category.values = ["female", "male"]
columns.back.category.values = ["yes", "no"]
"#;

/// The card's lines that declare the key.
pub(super) const KEY: &str = "key = \"stay\"\ncolumns.stay.about = \"The stay's identifier.\"\n";

/// The most rows that one refresh deletes, the most that it edits, and the most that it adds.
const MAX_CHANGED_ROWS: u64 = 40;

/// A table of stays.
pub(super) struct Stays(Vec<Stay>);

struct Stay {
    key: u64,
    age: u64,
    days: u64,
    is_male: bool,
    is_back: bool,
}

impl Stays {
    pub(super) fn draw(rows: usize, rng: &mut ChaosRng) -> Self {
        Self((0..rows).map(|_| Stay::draw(rng)).collect())
    }

    /// Deletes, edits and adds some rows, and reorders all. The distribution of the rows stays the same.
    pub(super) fn refresh(&mut self, rng: &mut ChaosRng) {
        let [deleted, edited, added] = [(); 3].map(|()| 1 + rng.below(MAX_CHANGED_ROWS) as usize);
        self.0.truncate(self.0.len().saturating_sub(deleted));
        for stay in self.0.iter_mut().take(edited) {
            *stay = Stay { key: stay.key, ..Stay::draw(rng) };
        }
        self.0.extend(Self::draw(added, rng).0);
        self.0 = rng.shuffled(std::mem::take(&mut self.0));
    }

    pub(super) fn to_csv(&self, has_key: bool) -> String {
        let mut text = format!("{}age,days,sex,back\n", if has_key { "stay," } else { "" });
        for Stay { key, age, days, is_male, is_back } in &self.0 {
            let key = if has_key { format!("S{key:x},") } else { String::new() };
            let (sex, back) =
                (if *is_male { "male" } else { "female" }, if *is_back { "yes" } else { "no" });
            // Writing to a string does not fail.
            let _ = writeln!(text, "{key}{age},{days},{sex},{back}");
        }
        text
    }

    /// Returns the mean log loss of these predicted risks, one for each row.
    pub(super) fn log_loss(&self, risks: impl IntoIterator<Item = f64>) -> f64 {
        let loss =
            |(stay, risk): (&Stay, f64)| -f64::ln(if stay.is_back { risk } else { 1.0 - risk });
        self.0.iter().zip(risks).map(loss).sum::<f64>() / self.0.len() as f64
    }

    /// Returns the share that a model with this loss has gained, of what the true risks gain over a constant.
    pub(super) fn gain(&self, loss: f64) -> f64 {
        let rate = self.0.iter().filter(|stay| stay.is_back).count() as f64 / self.0.len() as f64;
        let constant = self.log_loss(std::iter::repeat(rate));
        (constant - loss) / (constant - self.log_loss(self.0.iter().map(Stay::risk)))
    }
}

impl Stay {
    fn draw(rng: &mut ChaosRng) -> Self {
        let (key, age, days) = (rng.below(u64::MAX), 20 + rng.below(70), 1 + rng.below(28));
        let stay = Self { key, age, days, is_male: rng.below(2) == 0, is_back: false };
        Self { is_back: (rng.below(1_000_000) as f64) < 1e6 * stay.risk(), ..stay }
    }

    fn risk(&self) -> f64 {
        let log_odds =
            0.02 * self.age as f64 + 0.15 * self.days as f64 + 1.5 * f64::from(self.is_male) - 4.5;
        1.0 / (1.0 + (-log_odds).exp())
    }
}
