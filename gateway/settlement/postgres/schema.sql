-- One venue's ledger. The tables that SQLite has too have the same columns, so that rows can be copied either way.

-- `writer` and `commits` fence the transactions. `relation` is this table's oid, which a restore from a dump changes.
CREATE TABLE {schema}.store (
    version integer NOT NULL, venue_id bytea NOT NULL, epoch bytea NOT NULL, relation oid NOT NULL,
    writer text NOT NULL DEFAULT '', commits bigint NOT NULL DEFAULT 0
);
CREATE TABLE {schema}.lease (
    name text PRIMARY KEY, generation bigint NOT NULL DEFAULT 0, holder text NOT NULL DEFAULT '',
    identity text NOT NULL DEFAULT '', expires timestamptz NOT NULL DEFAULT '-infinity', details jsonb NOT NULL DEFAULT '{}'
);
INSERT INTO {schema}.lease (name) VALUES ('settlement'), ('fiscal');
CREATE TABLE {schema}.fiscal_acknowledgement (
    register text PRIMARY KEY, receipt bigint NOT NULL, turn bigint NOT NULL, body bytea NOT NULL
);

CREATE TABLE {schema}.log (
    number bigint PRIMARY KEY, log_id bytea NOT NULL UNIQUE, genesis bytea NOT NULL, contested_from bigint,
    entries bigint NOT NULL, changed bigint NOT NULL
) WITH (fillfactor = 50);
CREATE TABLE {schema}.log_size (log bigint PRIMARY KEY, entries bigint NOT NULL, size_bytes bigint NOT NULL);
CREATE TABLE {schema}.head (
    log bigint, branch bigint, seq bigint NOT NULL, id bytea NOT NULL, sum_minor bigint NOT NULL,
    verified bigint NOT NULL, PRIMARY KEY (log, branch)
);
CREATE TABLE {schema}.entry (log bigint, seq bigint, id bytea, data bytea NOT NULL, PRIMARY KEY (log, seq, id));
-- A reason is UTF-8 and may quote an invalid entry, so it may contain NUL or be too long for an index.
CREATE TABLE {schema}.set_aside (log bigint NOT NULL, seq bigint NOT NULL, id bytea NOT NULL, reason bytea NOT NULL);
CREATE UNIQUE INDEX ON {schema}.set_aside (log, seq, id, sha256(reason));
CREATE TABLE {schema}.revocation (body bytea NOT NULL);
CREATE UNIQUE INDEX ON {schema}.revocation (sha256(body));
CREATE TABLE {schema}.forked (log_id bytea PRIMARY KEY, from_seq bigint NOT NULL);
CREATE TABLE {schema}.refused_fork (log bigint PRIMARY KEY, proof bytea NOT NULL);
CREATE TABLE {schema}.question (
    card bytea, record bytea, log bigint NOT NULL, verdict bigint, allowed_minor bigint NOT NULL,
    entries bigint NOT NULL, changed bigint NOT NULL, PRIMARY KEY (card, record)
);
CREATE TABLE {schema}.shop_order (
    place bigint NOT NULL, id text COLLATE "C" PRIMARY KEY, state bigint NOT NULL, bar text NOT NULL,
    product bigint NOT NULL, name text NOT NULL, quantity bigint NOT NULL, still bigint NOT NULL
);
CREATE TABLE {schema}.rules (number bigint NOT NULL, changed bigint NOT NULL);
CREATE UNIQUE INDEX ON {schema}.rules ((true));

-- The remaining tables derive from the entries.
CREATE TABLE {schema}.tap (
    card bytea NOT NULL, consumed bytea NOT NULL, written bytea NOT NULL, tap_id bytea NOT NULL,
    entry_id bytea NOT NULL, log bigint NOT NULL, seq bigint NOT NULL, amount_minor bigint NOT NULL,
    operation bigint NOT NULL
);
CREATE INDEX ON {schema}.tap (card);
CREATE INDEX ON {schema}.tap (log, tap_id);
CREATE TABLE {schema}.abort (tap_id bytea, log bigint, seq bigint, id bytea, PRIMARY KEY (tap_id, log, seq, id));
CREATE TABLE {schema}.claim (
    card bytea NOT NULL, consumed bytea NOT NULL, tap_id bytea NOT NULL, amount_minor bigint NOT NULL,
    entry_id bytea PRIMARY KEY, log bigint NOT NULL, seq bigint NOT NULL
);
CREATE TABLE {schema}.sums (
    card bytea PRIMARY KEY, card_liability bigint NOT NULL, venue_sales bigint NOT NULL, top_up_cash bigint NOT NULL,
    moved bigint NOT NULL, seen bytea
) WITH (fillfactor = 60);
CREATE TABLE {schema}.line (
    card bytea, posting bytea, account bigint, amount_minor bigint NOT NULL, PRIMARY KEY (card, posting, account)
);
CREATE TABLE {schema}.conflict (
    card bytea, consumed bytea, at_risk_minor bigint NOT NULL, taps bytea NOT NULL, PRIMARY KEY (card, consumed)
);
CREATE TABLE {schema}.taken (
    bar text COLLATE "C", product bigint, nonce bytea, receipt bigint NOT NULL, quantity bigint NOT NULL,
    about bytea NOT NULL, PRIMARY KEY (bar, product, nonce)
);

-- Statistics from an event's first minutes would show a single log, wristband or bar, and lookups would then scan whole
-- tables until the next ANALYZE. Without statistics, the planner assumes that a key is selective.
ALTER TABLE {schema}.entry ALTER log SET STATISTICS 0, ALTER seq SET STATISTICS 0;
ALTER TABLE {schema}.set_aside ALTER log SET STATISTICS 0;
ALTER TABLE {schema}.tap ALTER card SET STATISTICS 0, ALTER log SET STATISTICS 0, ALTER tap_id SET STATISTICS 0;
ALTER TABLE {schema}.line ALTER card SET STATISTICS 0;
ALTER TABLE {schema}.taken ALTER bar SET STATISTICS 0, ALTER product SET STATISTICS 0;
