-- No training job depends on an unchanged table. This migration also keeps release 0.9.0 away from the database, because it could
-- not resume the stored jobs.
ALTER TABLE job DROP COLUMN held_out;
