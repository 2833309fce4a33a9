-- The state that a job begins with which goes on from another job's model; gone once a round of its own is certified.
ALTER TABLE job ADD COLUMN start BLOB;
