//! Tests of an agency's own regression.
