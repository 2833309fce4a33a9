"""Tests of both trainer programs on a stand-in for a GPU."""
