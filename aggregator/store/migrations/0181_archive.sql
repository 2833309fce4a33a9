-- A summary of a job whose record, sums and model were moved to an archive, as JSON. NULL for all other jobs.
ALTER TABLE job ADD COLUMN archive TEXT;
