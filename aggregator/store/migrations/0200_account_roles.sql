-- The email address that the provider has verified, in lower case; empty without one.
ALTER TABLE account ADD COLUMN email TEXT NOT NULL DEFAULT '';

-- The roles that the account's groups gave at its last sign-in, separated by spaces.
ALTER TABLE account ADD COLUMN group_roles TEXT NOT NULL DEFAULT '';
