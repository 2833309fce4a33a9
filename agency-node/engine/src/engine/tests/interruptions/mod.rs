//! Tests of what interrupts all jobs of a node.

mod outdated;
mod temporary_stops;
