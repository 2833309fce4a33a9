-- The agencies with which jobs on a dataset are approved automatically, as a JSON array of names.
CREATE TABLE standing_set (dataset TEXT PRIMARY KEY, agencies TEXT NOT NULL);
