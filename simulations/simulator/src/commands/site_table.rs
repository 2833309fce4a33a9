//! The lines about each agency are part of `Summary::lines`.
