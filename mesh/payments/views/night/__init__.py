"""The answer to "is everything in?", computed from the entries that one device holds (docs/spec/night.md).

`holdings` is the input, `report` the result, and `assemble` joins the sections. Read those three first, and then the
modules in this order:

1. `record` collects what is known about one register. `nights` divides its money logs into the nights of `division`,
   and `scope` selects one night or the whole event. `reopenings` covers sales after an archive.
2. `completeness` decides whether a night is complete. `missing_money` finds the taps whose entries have not arrived,
   and `sign_off` drafts a manager's decision not to wait for them. `provisional` marks other reports until then.
3. `money` has every amount. It adds up `registers`, `wristbands` and `adjustments`, with `drawers` and `losses`.
   `shifts` reads the single receipts, for the reports that need more than totals.
4. `liveness` and `presence` say which devices are running. `network`, `undelivered`, `stops` and `backlogs` say which
   places lack updates. None of them makes a night complete.
5. `phase` decides which advice is timely. `bars` and `verdict` then give each register's state and the headline, with
   `remedies` and `wording`. `report_json` lists the published fields.

`undecided` collects the warnings about a guest's money. Most other modules add one kind of warning or section, and can
be read on their own, such as `cases`, `giveaways`, `tickets` or `faults`. `unnumbered` and `inferred` serve only the
logs and archives of earlier releases.
"""
