-- The ledger's `granted` entries may have `by_steward`. No table changes, but this number makes earlier releases refuse
-- the database as newer, instead of reporting a damaged ledger.
SELECT 1;
