def is_true(table, warning):
    return False
