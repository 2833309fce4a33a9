//! Proposes a dataset card from a table, and compares a table with its card.
//!
//! This is the only crate that infers what a column means from its cells. Its results describe the records, so they
//! never leave the agency. It must not depend on the node, the aggregator or the simulator.
