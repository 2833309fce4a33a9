"""Trial runs of the unmodified module, which find behaviour that its exported graph would lose."""
