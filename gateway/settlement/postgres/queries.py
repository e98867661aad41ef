"""The ledger's longer queries.

The tables grow by orders of magnitude between two runs of autovacuum, so no plan may depend on their statistics. A
lookup probes an index once per key, and a report scans its tables without joining them.
"""

from collections.abc import Collection
from typing import Final

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.rows import SUMMED_ACCOUNTS
from gateway.settlement.postgres import arrays
from gateway.settlement.postgres.connection import Row, Session


class Lookup:
    """A query that runs for many keys in one round trip. It refers to their fields as `key.NAME`."""

    def __init__(self, query: str, **key_types: str) -> None:
        self._types = list(key_types.values())
        # The subqueries hide the number of keys, which would trigger JIT compilation. OFFSET 0 rules out a hash join.
        keys = ", ".join(f"(SELECT {arrays.placeholders([name])})" for name in self._types)
        self.statement = (
            f"SELECT found.* FROM unnest({keys}) AS key({', '.join(key_types)}), LATERAL ({query} OFFSET 0) AS found"
        )

    def run(self, session: Session, keys: Collection[Row]) -> list[Row]:
        return arrays.execute(session, self.statement, arrays.to_arrays(self._types, keys)) if keys else []


_IN_RANGE: Final = "FROM {schema}.entry WHERE log = key.log AND seq BETWEEN key.first AND key.last"
ENTRIES: Final = Lookup(f"SELECT log, seq, id, data {_IN_RANGE}", log="int8", first="int8", last="int8")
IDS: Final = Lookup(f"SELECT log, seq, id {_IN_RANGE}", log="int8", first="int8", last="int8")
TAPS: Final = Lookup("SELECT * FROM {schema}.tap WHERE card = key.card", card="bytea")
CARDS_OF_TAPS: Final = Lookup(
    "SELECT card FROM {schema}.tap WHERE log = key.log AND tap_id = key.tap_id", log="int8", tap_id="bytea"
)
SUMS: Final = Lookup("SELECT * FROM {schema}.sums WHERE card = key.card", card="bytea")
TAKEN: Final = Lookup(
    "SELECT * FROM {schema}.taken WHERE bar = key.bar AND product = key.product", bar="text", product="int8"
)

ENTRIES_OF_LOG: Final = "SELECT id, data FROM {schema}.entry WHERE log = %s AND seq BETWEEN %s AND %s ORDER BY seq, id"
COUNT_TAPS: Final = """
SELECT coalesce(sum(taps), 0)::bigint, count(*) FROM (SELECT count(*) AS taps FROM {schema}.tap GROUP BY card) AS cards
"""
_SUMMED: Final = ", ".join(f"coalesce(sum({account.name.lower()}), 0)" for account in SUMMED_ACCOUNTS)
BALANCES: Final = f"""
SELECT account, sum(amount_minor) FROM (
    SELECT account, amount_minor FROM {{schema}}.line
    UNION ALL SELECT * FROM unnest(
        ARRAY{[int(account) for account in SUMMED_ACCOUNTS]}, (SELECT ARRAY[{_SUMMED}] FROM {{schema}}.sums)
    )
) AS amounts GROUP BY account
"""
_OWED: Final = f"""
SELECT card, card_liability AS owed FROM {{schema}}.sums UNION ALL
SELECT card, sum(amount_minor)::bigint FROM {{schema}}.line WHERE account = {int(Account.CARD_LIABILITY)} GROUP BY card
"""
DEBTORS: Final = f"SELECT * FROM ({_OWED}) AS balance WHERE owed > 0 ORDER BY card"
CREDITORS: Final = f"SELECT card, -owed FROM ({_OWED}) AS balance WHERE owed < 0 ORDER BY owed, card LIMIT %s"
POSTED: Final = """
SELECT tap.log, tap.operation, sum(line.amount_minor)::bigint FROM {schema}.line,
LATERAL (SELECT log, operation FROM {schema}.tap WHERE card = line.card AND entry_id = line.posting OFFSET 0) AS tap
WHERE line.account = %s GROUP BY tap.log, tap.operation
UNION ALL
SELECT log, operation, sum(amount_minor)::bigint FROM {schema}.tap,
LATERAL (SELECT FROM {schema}.sums WHERE card = tap.card AND seen IS NOT NULL OFFSET 0) AS plain
WHERE operation = ANY(%s) GROUP BY log, operation
"""
UNEXPLAINED: Final = """
SELECT DISTINCT card FROM (
    SELECT card, consumed FROM {schema}.tap WHERE consumed != %s AND operation != %s
    EXCEPT SELECT card, written FROM {schema}.tap
) AS unexplained ORDER BY card LIMIT %s
"""
