//! Fits with splines.
