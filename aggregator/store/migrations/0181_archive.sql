-- A summary of a job whose record, sums and model were moved to an archive, as JSON. NULL for all other jobs.
ALTER TABLE job ADD COLUMN archive TEXT;

-- A job is archived only after those that go on from its model.
CREATE INDEX job_successors ON job (from_job);
