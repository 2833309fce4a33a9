-- A withdrawn card still hides its hidden columns. `text` is NULL while this column has the card.
ALTER TABLE card ADD COLUMN withdrawn_text TEXT;
