//! The order and the scale of the sums in the vector of an analysis of rates.

use super::ladder::Ladder;

/// The shares of a contribution's squared norm that go to the events, the time, and all second moments together.
const EVENT_SHARE: f64 = 0.45;
const TIME_SHARE: f64 = 0.35;
const MOMENT_SHARE: f64 = 0.2;

/// The five sums of a group, each of which has a cell for every rung.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sum {
    Events,
    Time,
    SquaredEvents,
    /// Its rung is the sum of the rungs of its two factors.
    Products,
    SquaredTime,
}

/// The vector has a part for each group and, if there are grouping columns, one for the second moments of all groups
/// together, which a person in several groups makes necessary. A part has the cells of each [`Sum`] in turn.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Layout {
    pub(super) groups: usize,
    pub(super) has_overall: bool,
    /// The ladders take weighted values, divided by `max_weight` and for times also by `longest`.
    pub(super) events: Ladder,
    pub(super) times: Ladder,
    pub(super) max_weight: f64,
    /// The longest time that the bounds allow in one row.
    pub(super) longest: f64,
}

impl Layout {
    pub(super) fn length(&self) -> usize {
        self.cell(self.groups + usize::from(self.has_overall), Sum::Events, 0)
    }

    pub(super) fn cell(&self, part: usize, sum: Sum, rung: usize) -> usize {
        let (events, times) = (self.events.top() + 1, self.times.top() + 1);
        let lengths = [events, times, events, events + times - 1, times];
        part * lengths.iter().sum::<usize>()
            + lengths.iter().take(sum as usize).sum::<usize>()
            + rung
    }

    /// Returns the factor by which the cells of a sum are multiplied in the vector.
    pub(super) fn scale(&self, sum: Sum) -> f64 {
        let share = match sum {
            Sum::Events => EVENT_SHARE,
            Sum::Time => TIME_SHARE,
            _ => MOMENT_SHARE / if self.has_overall { 6.0 } else { 3.0 },
        };
        share.sqrt()
    }

    /// Returns the (weighted) events, time or product that the amount 1 on a rung stands for.
    pub(super) fn unit(&self, sum: Sum, rung: usize) -> f64 {
        let events = self.max_weight * self.events.limit(rung);
        let time = self.max_weight * self.longest * self.times.limit(rung);
        match sum {
            Sum::Events => events,
            Sum::Time => time,
            Sum::SquaredEvents => events * events,
            Sum::Products => self.max_weight * time,
            Sum::SquaredTime => time * time,
        }
    }
}
