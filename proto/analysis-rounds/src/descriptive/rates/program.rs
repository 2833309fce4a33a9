//! What one record or person adds to the sums of an analysis of rates.

use super::layout::{Layout, Sum};
use crate::account::{Finding, Omission};
use crate::descriptive::factor::{GroupReader, MAX_GROUPS};
use crate::descriptive::read_cell;
use crate::regression::Reader;
use crate::weight_floor::WeightFloor;
use crate::{Contribution, RoundProgram, Unit};

/// An analysis of rates whose columns have been resolved to positions in a row.
pub(super) struct Program<'a> {
    pub(super) entry: Option<Time>,
    pub(super) exit: Time,
    pub(super) event_position: usize,
    pub(super) event_value: f64,
    pub(super) weight_position: Option<usize>,
    pub(super) weight_floor: WeightFloor,
    pub(super) groups: GroupReader<'a>,
    pub(super) layout: Layout,
    pub(super) is_exact: bool,
}

/// The beginning or the end of follow-up.
pub(super) struct Time {
    pub(super) position: usize,
    pub(super) reader: Reader,
}

/// Weighted events and time, in the units of the ladders.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FollowUp {
    events: f64,
    time: f64,
}

impl Program<'_> {
    /// Returns a row's group and follow-up, or the reason why the row cannot be used.
    pub(super) fn read(&self, row: &[f64]) -> Result<(usize, FollowUp), Finding> {
        let invalid = |position: usize| Finding::unusable(row, position, Omission::Invalid);
        let read = |time: &Time| time.reader.read(row, 0).ok_or_else(|| invalid(time.position));
        let (entry, exit) = (self.entry.as_ref().map(read).transpose()?, read(&self.exit)?);
        // As in R, a time of 0 is valid, but a row that ends at its entry is not.
        if entry.map_or(exit < 0.0, |entry| exit <= entry) {
            let reason = Omission::of_early_exit(entry.is_some());
            return Err(Finding::unusable(row, self.exit.position, reason));
        }
        let event =
            read_cell(row, self.event_position).ok_or_else(|| invalid(self.event_position))?;
        let weight = self.weight_position.map_or(Ok(1.0), |position| {
            read_cell(row, position)
                .filter(|weight| *weight >= 0.0)
                .map(|weight| self.weight_floor.raise(weight))
                .ok_or_else(|| invalid(position))
        })? / self.layout.max_weight;
        let no_group = || self.groups.omission(row).unwrap_or_else(|| invalid(self.exit.position));
        let group = self.groups.group(row).ok_or_else(no_group)?;
        let time = (exit - entry.unwrap_or(0.0)) / self.layout.longest;
        let events = f64::from(event == self.event_value);
        Ok((group, FollowUp { events: weight * events, time: weight * time }))
    }
}

/// If the settings were invalid, there is no program and the round adds nothing.
impl RoundProgram for Option<Program<'_>> {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let Some(program) = self else { return };
        let layout = &program.layout;
        let (mut by_group, mut total) = ([FollowUp::default(); MAX_GROUPS], FollowUp::default());
        let mut rows = 0;
        for (group, follow_up) in unit.rows().filter_map(|row| program.read(row).ok()) {
            for sum in by_group.get_mut(group).into_iter().chain([&mut total]) {
                sum.events += follow_up.events;
                sum.time += follow_up.time;
            }
            rows += 1;
        }
        let (event_rung, time_rung) =
            (layout.events.rung(total.events), layout.times.rung(total.time));
        let (event_limit, time_limit) =
            (layout.events.limit(event_rung), layout.times.limit(time_rung));
        // Only a person beyond the top of a ladder has an excess. Their events and time are scaled down alike.
        let excess = (total.events / event_limit).max(total.time / time_limit).max(1.0);
        let excess = if program.is_exact { 1.0 } else { excess };
        out.note_clipped(rows * u64::from(excess > 1.0));
        let parts = by_group.iter().take(layout.groups).chain(layout.has_overall.then_some(&total));
        for (part, FollowUp { events, time }) in parts.enumerate() {
            let (events, time) = (events / (event_limit * excess), time / (time_limit * excess));
            let is_group = f64::from(part < layout.groups);
            for (sum, rung, amount) in [
                (Sum::Events, event_rung, events * is_group),
                (Sum::Time, time_rung, time * is_group),
                (Sum::SquaredEvents, event_rung, events * events),
                (Sum::Products, event_rung + time_rung, events * time),
                (Sum::SquaredTime, time_rung, time * time),
            ] {
                out.add(layout.cell(part, sum, rung), layout.scale(sum) * amount);
            }
        }
    }
}
