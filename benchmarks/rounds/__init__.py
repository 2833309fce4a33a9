"""Measures private training rounds at real daemons, by model size and beside an earlier release."""
