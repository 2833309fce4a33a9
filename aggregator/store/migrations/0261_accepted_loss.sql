-- The number of certified rounds when a user last let the job go on with fewer records.
ALTER TABLE arrangement ADD COLUMN accepted_loss_round INTEGER;
