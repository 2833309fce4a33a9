-- The published sum of a job's latest evaluation, which the node returns to an aggregator that has lost it.
ALTER TABLE job ADD COLUMN evaluation_sum BLOB;
