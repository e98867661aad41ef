"""Messages are shared with the commands. Where one names a command or an option, pages name their own control."""

from __future__ import annotations

from typing import Final

PAGE_WORDING: Final = {
    "To accept them later, sync with 'tapmesh venue publish' and move the cutoff. '--cut held' accepts all of them,": (
        "To accept them later, change the cutoff on the Devices page. Keeping everything accepts all of them,"
    ),
    "Sync with 'tapmesh venue publish', then repeat this command with --cut held": (
        "Wait until the office has synced, then change the cutoff to keep everything"
    ),
    "Sync with 'tapmesh venue publish', then repeat this command with the same --cut": (
        "Wait until the office has synced, then try again"
    ),
    "Start them, sync this office with them ('tapmesh venue publish'), then": "Start them on this network, then",
    "run 'tapmesh venue retire'": "retire it on the Devices page",
    "Then repeat this command": "Then try again",
    ". 'tapmesh cases list' shows the known cases, and 'tapmesh cases history' the taps of any wristband": "",
    "see 'tapmesh cases list'": "see the Cases page",
    " ('tapmesh venue limits --copy-cap')": "",
    " For likely figures, run 'tapmesh plan'.": "",
    "--per-tap-cap ": "a limit per tap of ",
    "and add --newest-rules": "and switch to the newest accounting rules",
    " with 'tapmesh stock deliver'": " as a delivery",
    ": see 'tapmesh catalogue publish --help'": "",
    "run 'tapmesh night end-event'": "end it on the Closing page",
    "; see 'tapmesh night'": "",
    "add --from-night with": "fill in 'From night' with",
    "add --from-night 1": "give 1 there",
    "Add one with 'tapmesh traders assign'": "Select bars to add one",
    "--name must give": "the form must give",
    "--iban must give": "the IBAN must be that of",
    "--iban must be": "the IBAN must be",
    "--bic is not": "the BIC is not",
    "settlement service with --ledger": "settlement service in this form",
    "Check --ledger": "Check the ledger's address",
    "Leave out --date": "Leave the execution date empty",
}


def reword(text: str) -> str:
    for command, control in PAGE_WORDING.items():
        text = text.replace(command, control)
    return text
