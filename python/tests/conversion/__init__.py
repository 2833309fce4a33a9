"""Tests of `tributary convert`."""
