CREATE TABLE IF NOT EXISTS tapmesh_cursor (
  sender text PRIMARY KEY, checkpoint text NOT NULL, previous text NOT NULL);
CREATE TABLE IF NOT EXISTS tapmesh_sale (
  sale text PRIMARY KEY, revision bigint NOT NULL, bar text NOT NULL, register text NOT NULL, receipt bigint NOT NULL,
  receipt_id text NOT NULL, at timestamptz NOT NULL, cashier bigint NOT NULL, cashier_name text, about text,
  total bigint NOT NULL, rounding bigint NOT NULL, currency char(3) NOT NULL,
  lines jsonb NOT NULL, discounts jsonb NOT NULL, payments jsonb NOT NULL,
  received timestamptz NOT NULL DEFAULT now());
CREATE TABLE IF NOT EXISTS tapmesh_tap (
  tap text PRIMARY KEY, revision bigint NOT NULL, type text NOT NULL, account text NOT NULL, against text NOT NULL,
  amount bigint NOT NULL, currency char(3) NOT NULL, bar text NOT NULL, wristband text NOT NULL,
  at timestamptz NOT NULL, about text, reason text, entry bytea NOT NULL,
  received timestamptz NOT NULL DEFAULT now());
