//! All tests that start the `tributary` executable or compare a simulation with the daemons' code. They form one test
//! program to save link time.

mod adapt;
mod calibration;
mod cards;
mod classifiers;
mod command_line;
mod disclosures;
mod estimates;
mod evaluate;
mod folder;
mod follow_up;
mod forecasts;
mod logs;
mod means;
mod privacy_cli;
mod query;
mod sites;
mod states;
mod sweep;
mod trainer;
mod tuning;
mod withheld;
