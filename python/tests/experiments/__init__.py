"""Tests of named algorithms, strategies, callbacks and the examples."""
