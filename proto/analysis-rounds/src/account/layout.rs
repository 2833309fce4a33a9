//! The row account as a vector that travels with a noisy sum.
//!
//! Each privacy unit divides a weight of at most 1 among the vector's items, so it changes the vector by at most 1 in
//! L1 norm, and hence in L2 norm.

use super::{Change, Count, Counted, Entry, FALSE_ALARM_RATE, Omission, RowAccount};

/// The account's sensitivity, as a fraction of that of the result beside it. Their joint sensitivity is
/// sqrt(1 + 0.24^2) = 1.0284 times the result's, so at the same epsilon the result has 2.84 % more noise.
pub const WEIGHT: f64 = 0.24;

/// What became of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// It was used unchanged.
    Used,
    /// It was left out.
    LeftOut(Omission),
    /// It was used after a change.
    Changed(Change),
}

/// One count of the vector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// What became of the rows.
    pub fate: Fate,
    /// The column that caused it, if one did.
    pub column: Option<String>,
}

/// The public list of counts that the agencies add up.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccountLayout {
    /// What the counts count.
    pub unit: Counted,
    /// The counts, in the vector's order.
    pub items: Vec<Item>,
}

impl Item {
    /// Creates an item.
    pub fn new(fate: Fate, column: Option<&str>) -> Self {
        Self { fate, column: column.map(str::to_owned) }
    }
}

impl AccountLayout {
    /// Returns the values from which [`Self::decode`] restores an exact account, for sums without noise.
    pub fn encode_exact(&self, account: &RowAccount) -> Vec<f64> {
        let mut values = vec![0.0; self.items.len()];
        let mut add = |fate, column: Option<&str>, rows: f64| {
            if let Some(value) = self.position(fate, column).and_then(|at| values.get_mut(at)) {
                *value += rows;
            }
        };
        add(Fate::Used, None, account.used.count);
        for Entry { reason, column, rows } in &account.left_out {
            add(Fate::LeftOut(*reason), column.as_deref(), rows.count);
        }
        for Entry { reason, column, rows } in &account.changed {
            add(Fate::Changed(*reason), column.as_deref(), rows.count);
            add(Fate::Used, None, -rows.count);
        }
        values
    }

    /// Returns the index of an item in the vector.
    pub fn position(&self, fate: Fate, column: Option<&str>) -> Option<usize> {
        self.items.iter().position(|item| item.fate == fate && item.column.as_deref() == column)
    }

    /// Returns the account from one value per item, each with independent noise of standard deviation `sd`.
    ///
    /// `used` and `read` add only those entries that stand out from the noise. The others are most likely 0, and would
    /// multiply the totals' noise.
    pub fn decode(&self, values: &[f64], sd: f64) -> RowAccount {
        self.decode_at_level(values, sd, Some(FALSE_ALARM_RATE))
    }

    /// Like [`Self::decode`], with another [`RowAccount::false_alarm_rate`].
    pub fn decode_at_level(&self, values: &[f64], sd: f64, level: Option<f64>) -> RowAccount {
        let false_alarm_rate = level.filter(|_| sd > 0.0);
        let mut account = RowAccount { unit: self.unit, false_alarm_rate, ..RowAccount::default() };
        for (item, value) in self.items.iter().zip(values) {
            let rows = Count { count: if value.is_finite() { *value } else { 0.0 }, sd };
            let column = item.column.clone();
            match item.fate {
                Fate::Used => account.used = account.used.plus(rows),
                _ if sd == 0.0 && rows.count == 0.0 => {}
                Fate::LeftOut(reason) => account.left_out.push(Entry { reason, column, rows }),
                Fate::Changed(reason) => account.changed.push(Entry { reason, column, rows }),
            }
        }
        let is_detected = |rows: &Count| account.is_detected(*rows);
        let changed = account.changed.iter().filter(|entry| entry.reason != Change::Capped);
        let changed = changed.map(|entry| entry.rows).filter(is_detected);
        let used = changed.fold(account.used, Count::plus);
        let left_out = account.left_out.iter().map(|entry| entry.rows).filter(is_detected);
        let read = left_out.fold(used, Count::plus);
        RowAccount { read, used, ..account }
    }
}
