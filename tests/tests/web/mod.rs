//! Browser tests of the aggregator's web portal, the data stewards' web interface (the desk) and single sign-on.

mod browser;
mod desk;
mod models;
mod portal;
mod sign_in;
mod walk;
