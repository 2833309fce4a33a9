//! Tests of the daemon's output processing on machines that may crash at any moment.

mod crash;
mod disk;
mod paths;
