//! Bases and knots.
