//! Checks the packages, systemd units, Helm charts and alert rules with the tools that consume them.

mod agency_program;
mod charts;
mod containers;
mod fips;
mod images;
mod kubernetes;
pub(crate) mod monitoring;
mod packages;
mod proxy;
mod release;
mod released_peers;
mod shared_model;
mod slurm;
mod systemd;
mod unit_settings;
mod workflow;
