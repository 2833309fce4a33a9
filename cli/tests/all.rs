//! All tests that start the program or compare a simulation with the daemons' code. They form one test program to save
//! link time.

mod calibration;
mod command_line;
mod folder;
mod logs;
mod marks;
mod privacy_cli;
mod promises;
mod query;
mod query_files;
mod states;
mod sweep;
mod trainer;
mod tuning;
