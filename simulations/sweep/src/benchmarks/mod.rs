//! The project's own benchmarks: sweeps over public datasets. Their sweep and job files are compiled into the program,
//! and the user supplies the data.

pub mod inventory;
pub mod language;
mod raw_files;
pub mod utility;
