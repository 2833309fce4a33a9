//! The placeholder family of query jobs, which have no model. Job files and manifests cannot name it.

use super::{Family, Memory, TrainedBy};
use crate::data::DataSpec;
use crate::family::layout::ParameterLayout;
use crate::validation::SpecError;

/// A model with no tensors and nothing to train.
pub(super) struct NoModel;

impl Family for NoModel {
    fn name(&self) -> &'static str {
        "none"
    }

    fn validate(&self) -> Result<(), SpecError> {
        Ok(())
    }

    fn validate_for(&self, _: &DataSpec) -> Result<(), SpecError> {
        Ok(())
    }

    fn parameters(&self, _: u64, _: u64) -> Option<u64> {
        Some(0)
    }

    fn layout(&self, _: usize, _: usize) -> ParameterLayout {
        ParameterLayout::empty()
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::NoTrainer
    }

    fn memory(&self, _: &DataSpec) -> Memory {
        Memory::from_microbatch(0)
    }

    fn describe(&self, _: usize) -> String {
        "no model".to_owned()
    }
}
