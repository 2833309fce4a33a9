"""Runs the trainer as ``python -m tributary.transformers_trainer``."""

import sys

from .program import main

sys.exit(main())
