-- Names the table by which a job holds records out, once a release has counted on it: the job ends here if another one is
-- read for it later.
ALTER TABLE job ADD COLUMN held_out TEXT;
