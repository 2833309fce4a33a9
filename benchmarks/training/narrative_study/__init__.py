"""The models, the trusted curator and the report of ``narratives.py``."""
