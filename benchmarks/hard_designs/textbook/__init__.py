"""Models as textbooks write them, and misspecified ones."""
