"""Tests of arrays, and of networks with their own losses."""
