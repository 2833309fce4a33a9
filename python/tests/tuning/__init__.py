"""Tests of pretrained models, which need the extra ``transformers``."""
