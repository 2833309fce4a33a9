-- Whether the operator's program has heard of a request: it is called until one call has ended well. Before this step a
-- request was told in the moment in which it was asked.
ALTER TABLE request ADD COLUMN told INTEGER NOT NULL DEFAULT 0;
UPDATE request SET told = asked;
