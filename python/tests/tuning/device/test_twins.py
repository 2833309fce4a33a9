"""Twin nodes with equal stand-in GPUs, whose tables differ in one long record."""
