//! Tests that the daemon stores each privacy budget charge durably before it sends the vector, even on a machine that
//! may crash at any moment.

mod crash;
mod disk;
mod paths;
