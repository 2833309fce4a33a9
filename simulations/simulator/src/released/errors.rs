//! Converts between the errors of simulations and of `tributary-inference`, without changing their messages.

use tributary_federation::error::SimulationError;
use tributary_inference::InferenceError;

pub(super) fn to_simulation_error(error: InferenceError) -> SimulationError {
    match error {
        InferenceError::Io { path, source } => SimulationError::Io { path, source },
        InferenceError::Data(problem) => SimulationError::Data(problem),
        InferenceError::Withheld(withheld) => SimulationError::Withheld(withheld),
        InferenceError::Settings(problem) => SimulationError::Settings(problem),
        InferenceError::Trainer(problem) => SimulationError::Trainer(problem),
        InferenceError::File { path, problem } => SimulationError::Results { path, problem },
    }
}

pub(super) fn to_inference_error(error: SimulationError) -> InferenceError {
    match error {
        SimulationError::Io { path, source } => InferenceError::Io { path, source },
        SimulationError::Data(problem) | SimulationError::TableSetting { problem, .. } => {
            InferenceError::Data(problem)
        }
        SimulationError::Trainer(problem) => InferenceError::Trainer(problem),
        SimulationError::Withheld(withheld) => InferenceError::Withheld(withheld),
        other => InferenceError::Settings(other.to_string()),
    }
}
