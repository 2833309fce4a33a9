-- What this agency keeps for itself in a job, derived from records: a control variate, which goes when the
-- job ends, or the tensors that stay at the agencies, which its operator may export and forget.
ALTER TABLE job RENAME COLUMN control TO own;
