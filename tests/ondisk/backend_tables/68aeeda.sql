CREATE TABLE IF NOT EXISTS tapmesh_tap (
  tap text PRIMARY KEY, revision bigint NOT NULL, type text NOT NULL, account text NOT NULL, against text NOT NULL,
  amount bigint NOT NULL, currency char(3) NOT NULL, bar text NOT NULL, wristband text NOT NULL,
  at timestamptz NOT NULL, about text, reason text, entry bytea NOT NULL,
  received timestamptz NOT NULL DEFAULT now());
