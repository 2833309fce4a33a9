-- The newest manifest version that an agency's node announced in its last session; NULL before its first one.
ALTER TABLE agency ADD COLUMN manifest_version INTEGER;

-- An agency that has connected before this migration counts as version 12 until it connects again.
UPDATE agency SET manifest_version = 12 WHERE name IN (SELECT agency FROM offer);
