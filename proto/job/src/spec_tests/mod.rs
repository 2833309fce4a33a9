//! Tests of those settings and defaults of `tributary-job-spec` whose effect shows only in a plan or a model state.

mod defaults;
mod fairness;
mod fixed_defaults;
mod independence;
mod layer_rates;
mod losses;
mod measurements;
mod optional;
mod person;
mod personal;
mod recipe;
mod stored;
