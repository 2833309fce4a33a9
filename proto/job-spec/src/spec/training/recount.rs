//! `training.recount`: which jobs can count their privacy units in every training round, and which do so by default.

use tributary_dp::Unit;

use crate::spec::JobSpec;

/// A shorter job has too few rounds for a hold to save many of them.
const MIN_ROUNDS: u32 = 20;

impl JobSpec {
    /// Without noise, repeated counts would show each added record, and there is no budget to save.
    pub fn can_recount(&self) -> bool {
        self.privacy.mode.is_private() && self.unit() != Unit::Silo && !self.is_query()
    }

    /// Sets the default, once the number of rounds is final.
    pub(crate) fn fill_recount(&mut self) {
        if self.can_recount() && self.training.rounds >= MIN_ROUNDS {
            self.training.recount.get_or_insert(true);
        }
    }
}
