"""Compares Tributary's statistics with pandas and statsmodels on public tables: see ``__main__``."""
