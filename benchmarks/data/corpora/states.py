"""The 50 US states and the District of Columbia."""

#: The postal abbreviation of each FIPS code.
STATES = {
    1: "al", 2: "ak", 4: "az", 5: "ar", 6: "ca", 8: "co", 9: "ct", 10: "de", 11: "dc", 12: "fl", 13: "ga", 15: "hi", 16: "id",
    17: "il", 18: "in", 19: "ia", 20: "ks", 21: "ky", 22: "la", 23: "me", 24: "md", 25: "ma", 26: "mi", 27: "mn", 28: "ms",
    29: "mo", 30: "mt", 31: "ne", 32: "nv", 33: "nh", 34: "nj", 35: "nm", 36: "ny", 37: "nc", 38: "nd", 39: "oh", 40: "ok",
    41: "or", 42: "pa", 44: "ri", 45: "sc", 46: "sd", 47: "tn", 48: "tx", 49: "ut", 50: "vt", 51: "va", 53: "wa", 54: "wv",
    55: "wi", 56: "wy",
}
