-- All clients read a card with its extensions. This migration also keeps release 0.9.0 away from the database, because it would
-- fail the jobs whose manifests it cannot read.
ALTER TABLE offer DROP COLUMN plain_signature;
