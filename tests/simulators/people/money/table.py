"""The table from which seeds draw, in the notation of :mod:`tests.simulators.people.money.steps`.

Every word is also drawn alone, at any device and at any time. The episodes only make rare combinations likely. Within
one, the letters stand for different devices, and whatever a word leaves open is drawn.
"""

from typing import Final

DURING: Final = {
    "guests": (
        "top_up buy",
        "buy!ac buy pay_out",
        "buy!ac buy!ac buy",
        "top_up!ac buy",
        "top_up@A void_top_up@A buy",
        "buy@A void_sale@A",
        "split_order",
        "split_order!c check_balance ask_at_till",
        "refund restart",
        "never_claim",
    ),
    "cups": (
        "buy_cups@A partition@B return_cups@B",
        "buy_cups Bob.return_cups pay_out",
        "return_cups!ac buy",
        "return_cups@A!dcr buy@B return_cups@A",
        "buy_cups@A void_sale@A",
        "return_cups@A void_sale@A",
        "partition@A return_cups@A lose_wristband ask_at_till@B",
        "partition@A return_cups@A buy@A lose@A buy write_off",
        "partition@A return_cups@A lose@A revoke buy find",
        "copy thief.return_cups thief.buy buy ask_at_till",
        "invent_returns pay_out",
        "steal forge_return buy revoke",
    ),
    "bars": (
        "place_register@A#0 place_register@B#0 buy_cups@A return_cups@B",
        "buy@A move_register@A buy@A next_night buy@A",
        "buy@A move_register@A buy@A move_register@A top_up@A",
        "partition@A buy@A move_register@A buy@A next_night buy@A",
        "move_register@A forget_to_open buy@A",
        "buy@A lose@A revoke replace_register buy@A move_register@A buy@A",
        "partition@A buy@A move_register@A next_night buy@A lose@A replace_register buy",
    ),
    "mistakes": (
        "mistype_top_up buy notice_mistakes",
        "debit_wrong_guest partition@A buy@A notice_mistakes check_balance",
        "give_to_guest buy",
        "give_to_trader pay_trader",
        "pay_by_hand buy",
    ),
    "clones": (
        "copy thief.buy buy ask_at_till",
        "copy partition@A buy@A thief.buy@B connect_all ask_at_office ask_at_till",
        "copy partition@A buy@A thief.buy@B connect_all ask_at_till",
        "copy buy!ac buy thief.buy",
        "copy thief.buy!ac thief.buy buy",
        "pay_out copy top_up@A!ac thief.buy@A buy",
        "partition@A copy buy@B=0.1 buy@B=0.1 copy buy@B=0.1 buy@B=0.1 copy spree@A pay_out@B",
        "pay_out@B!c partition@A copy thief.pay_out@A copy thief.pay_out@B",
        "copy pay_out@A!x thief.pay_out@B",
        "copy partition@A pay_out@B lose_wristband ask_at_till@A spree@A",
        "top_up=300 copy partition@A thief.pay_out@B lose_wristband ask_at_till@A",
        "partition@A copy thief.pay_out@B copy thief.buy@A lose@B revoke",
        "pay_out copy top_up@A=30!ac thief.buy@A copy top_up@A=50!ac thief.buy@A buy@A=50",
    ),
    "replacements": (
        "lose_wristband thief.buy ask_at_till ask_at_office",
        "lose_wristband ask_at_till!ac lose_wristband ask_at_till spree",
        "partition@A top_up@A lose_wristband ask_at_till@B",
        "partition@A top_up@A lose_wristband ask_at_till@B thief.buy@A",
        "partition@A buy@A lose_wristband ask_at_till@B",
        "partition@A lose_wristband ask_at_till@B thief.buy@A connect_all write_off_cases",
        "buy@A lose_wristband ask_at_till void_sale@A",
        "partition@A lose_wristband ask_at_till@A buy@A replace_again@B",
        "pay_out@A!x lose_wristband ask_at_till@B pay_out@B",
    ),
    "networks": ("partition", "connect", "connect_all", "courier", "toggle_uplink", "rest next_night", "unpack"),
    "nights": (
        "forget_to_open partition@B buy@A=5 buy@B next_night",
        "forget_to_open partition@B top_up@A buy@B forget_to_open buy@A",
        "partition@A forget_to_open buy@A connect@A partition@B top_up@B next_night",
        "forget_to_open buy@A open_late@B buy@A",
        "rest@B forget_to_open buy@A",
    ),
    "lost devices": (
        "partition@A buy@A lose@A check_balance",
        "partition@A buy@A buy@A lose@A buy write_off find",
        "partition@A top_up@A buy@A lose@A check_balance write_off buy post_missing_taps",
        "partition@A top_up@A lose@A write_off make_up_for_top_up buy find",
        "partition@A top_up@A!ac lose@A buy",
        "partition@A pay_out@A lose@A check_balance",
        "partition@A buy@A lose@A revoke buy find",
        "partition@A buy@A lose@A revoke buy!acr find top_up",
        "partition@A top_up@A lose@A revoke credit_top_ups",
        "partition@A lose_wristband ask_at_till@A lose@A buy",
        "top_up@A restart@A top_up@A steal@A revoke",
        "steal forge buy revoke",
    ),
    "tickets": (
        "order_credit import_list load buy load",
        "load@A void_top_up@A load pay_out",
        "load@A!ac load@B load@A",
        "partition@A load@A friend.load@B friend.buy buy@A connect_all friend.pay_out pay_out",
        "partition@A load@A load@B pay_out@A pay_out@B",
        "partition@A load@A friend.load@B lose_wristband ask_at_till connect_all charge_tickets buy",
        "partition@A cancel_credit import_list refund_safe load@A courier@A refund_safe",
        "load buy cancel_credit refund_cancelled import_list",
        "load cancel_credit import_list charge_tickets pay_again import_list",
        "partition@A load@A lose@A buy@B write_off load@B",
    ),
}
"""By theme. Each seed leaves some themes out."""

AFTER: Final = (
    "sign@A export@A export@B",
    "crash@A sign@A crash@A export@A restore_desk@A sign@A export@A",
    "overtake@A sign@A overtake@A export@A export@B",
    "sign@A copy_desk@A overtake@A export@A",
    "sign@A toggle_desk@B export@A cancel_payouts@B sign@B export@B toggle_desk@B export@B",
    "toggle_desk@A sign@A export@A sign@B export@B toggle_desk@A export@A",
    "sign@A export@A returned@A claim sign@A export@A",
    "sign@A export@A revoke_manager sign@B export@B",
    "bank_rejects sign@A export@A cancel_payouts@A export@A sign@A export@A",
    "partition@A top_up@A sign export connect_all",
    "partition@A buy@A sign@B connect_all export@B",
    "partition@A sign@B export@B buy@A",
    "partition@A sign@B export@B lose_wristband ask_at_till@A",
    "sign@A export@A misstate_transfer claim sign@A export@A",
    "sign@A export@A misstate_transfer notice_mistakes",
    "restore_laptop",
    "expire",
)
"""Episodes that need the event to have ended. The others follow the end too."""

HURRIED: Final = {
    "drawers": (
        "enter_float@A top_up@A split_order@A count_drawer@A",
        "enter_float@A top_up@A#0!bc count_drawer@A",
        "enter_float@A enter_card_as_cash@A count_drawer@A",
        "top_up@A count_drawer@A#1 next_night top_up@A count_drawer@A",
        "enter_float@A top_up@A count_drawer@A#1 top_up@A count_drawer@A",
        "enter_float@A top_up@A count_drawer@A#1 enter_float@A top_up@A count_drawer@A",
        "top_up@A enter_float@A count_drawer@A",
        "enter_float@A pocket_cash@A count_drawer@A",
    ),
    "refunds": (
        "buy_cups refund_purchase refund_purchase ask_at_till buy",
        "buy_cups@A partition@A refund_purchase void_sale@A",
        "buy@A partition@A void_sale@A refund_purchase pay_out@B",
        "buy@A lose_wristband ask_at_till refund_purchase void_sale@A",
        "split_order@A move_register@A next_night refund_purchase",
        "buy pay_out refund_purchase",
    ),
    "frauds": (
        "copy partition@A thief.buy@A buy@B",
        "copy partition@A thief.buy@A buy@B defer_clones",
        "copy partition@A thief.pay_out@A buy@B",
        "partition@A lose_wristband ask_at_till@B thief.buy@A claim_every_number",
        "partition@A lose_wristband ask_at_till@A lose@A buy claim_every_number",
        "partition@A pay_once@A",
        "partition@A top_up@A buy@A lose@A check_balance",
        "steal@A forge@A forge@A revoke",
        "partition@A steal@A top_up_for_free buy revoke",
    ),
}
"""Further themes, for the seeds with the hurried manager. Mutants have recorded the others, which must not change."""
HURRIED_AFTER: Final = ("confirm_outcomes sign export", "confirm_outcomes find", "confirm_outcomes expire")
SCRIPTED: Final = ("decide_truthfully", "invent_torn_return", "stop_clock_unobserved")
"""Only for fixed stories. The first reads the truth, and the others are detected only in some histories."""
BLOCKS: Final = ("report_loss", "hand_in", "claim_as_finder", "try_every_way", "swap_wristband")
"""Only in stories, `RARE` and `MIXED`: nothing protects a lost wristband that is not reported."""

RARE: Final = {
    14: "top_up@A#1 void_top_up@A",
    17: "connect_all top_up Bob.top_up end_event claim#0 Bob.claim#0 sign@A export@A misstate_transfer",
    22: "top_up=300 copy pay_out@B!x thief.pay_out@A",
    23: "top_up@B=300 partition@A copy thief.pay_out@B copy thief.buy@A lose@B revoke",
    24: "order_credit=30 import_list partition@A load@A load@B buy@A=30 lose@A pay_out@B",
    25: "top_up=10 copy partition@A buy@A=5 thief.buy@B=10 ask_at_office#0 ask_at_till@B",
    26: "top_up@A=10 partition@B lose_wristband ask_at_till@B lose@B buy=10 revoke find#0",
    27: "top_up@B=10 buy@A=5!ac top_up@B steal@B#2 top_up@A",
    44: "top_up@A pay_out@A copy top_up@A=30#0!ac thief.buy@A#0 copy refund@A=50!ac thief.buy@A#0 buy@A=5",
    51: "top_up@A=150 partition@B " + "copy top_up@A=2 top_up@A=2 " * 5 + "spree@B pay_out@A",
    52: "enter_float@A top_up@A=20#4!bc count_drawer@A next_night top_up@B=20",
    53: "enter_float@A top_up@A answer_falsely@A count_drawer@A",
    54: "place_register@A#3 enter_float@A confirm_declined_top_up@A confirm_declined_sale@A count_drawer@A",
    75: "top_up@A lose_wristband report_loss claim_as_finder hand_in buy",
    76: "top_up@A lose_wristband claim_as_finder report_loss try_every_way@A ask_at_till@B buy",
    77: "top_up@A partition@B lose_wristband report_loss thief.buy@B connect_all claim_as_finder report_loss",
    80: "top_up@A stop_clock@B top_up@A lose_wristband report_loss thief.buy@B thief.pay_out@B",
    81: "top_up@A stop_clock@B buy@B lose_wristband ask_at_till@A thief.buy@B",
    83: "top_up@A buy@B stop_clock@B next_night lose_wristband report_loss thief.buy@B ask_at_till@A thief.buy@B",
    84: "top_up@A partition@B buy@B stop_clock@A top_up@B lose_wristband ask_at_till@A thief.buy@B",
    85: "top_up@A top_up@A#4!bc make_good@B",
    86: "top_up@A top_up@A#4!bc lose_wristband ask_at_till@B make_good@B",
    87: "top_up=50 buy_cups@A partition@A refund_purchase void_sale@A buy_cups@B refund_purchase",
}
"""Episodes that seeds hardly reach by chance, mostly because they need a new wristband and devices in sync.

Each begins the seeds that have its remainder modulo `RARE_PERIOD`, or comes last if it ends the event. Adding one
changes no other seed, so choose a remainder that no mutant has recorded.
"""
RARE_PERIOD: Final = 100

CREW: Final = (
    "give_allowance buy pay_out",
    "give_allowance!ac buy pay_out",
    "top_up buy_cups return_cups pay_out",
    "buy@A void_sale@A pay_out",
    "buy refund_purchase pay_out",
    "top_up@A void_top_up@A",
    "partition@B give_allowance@A pay_out@B connect_all",
    "partition@B give_allowance@A buy_cups@B connect_all return_cups",
    "buy@A lose_wristband ask_at_till void_sale@A pay_out",
    "partition@A give_allowance@A lose_wristband ask_at_till@B connect_all",
    "partition@A lose_wristband ask_at_till@B thief.buy@A connect_all pay_out",
    "copy partition@A buy@A thief.buy@B connect_all ask_at_till pay_out",
)
CREW_WORDS: Final = (
    "give_allowance",
    "void_allowance",
    "top_up",
    "buy_cups",
    "split_order",
    "pay_by_hand",
    "never_claim",
    "next_night",
)
CREW_REMAINDERS: Final = range(61, 68)
"""The seeds that draw only from those two."""

CREW_VOIDS: Final = (
    "void_allowance pay_out",
    "buy void_allowance buy pay_out",
    "void_allowance give_allowance buy",
    "partition@A buy@A void_allowance connect_all pay_out",
    "lose_wristband ask_at_till void_allowance pay_out",
)
CREW_LOSSES: Final = (
    "partition@A buy@A lose@A check_balance pay_out",
    "partition@A buy_cups@A lose@A buy write_off",
    "partition@A buy@A lose@A revoke buy find",
    "partition@A top_up@A buy@A lose@A check_balance write_off",
    "give_allowance@A lose@A buy write_off void_allowance",
    "partition@A give_allowance@A lose@A buy write_off find",
    "give_allowance@A steal@A revoke buy",
)
CREW_LOSS_REMAINDERS: Final = range(69, 74)
"""The seeds that add a void and a lost device to the crew's episodes."""

DECLINED: Final = (
    "confirm_declined_top_up buy",
    "confirm_declined_top_up pay_out",
    "confirm_declined_top_up@A void_top_up@A",
    "confirm_declined_sale",
    "partition@A confirm_declined_top_up@A lose@A buy",
    "confirm_declined_top_up@B partition@A top_up@A lose@A",
)
"""Card payments that staff confirm, although the terminal has declined them."""
DECLINED_REMAINDERS: Final = range(37, 43)
"""The seeds that add two of those, at any time."""

COLLUSION: Final = (
    "top_up@A=300 partition@B hand_over report_loss accomplice.pay_out@B",
    "top_up@A=300 partition@B hand_over ask_at_till@A accomplice.pay_out@B claim_every_number",
    "top_up@A=300 partition@B hand_over report_loss accomplice.buy@B ask_at_till@A accomplice.pay_out@B",
    "top_up@A=300 partition@B hand_over report_loss accomplice.pay_out@B ask_at_till@A",
    "top_up@A=300 partition@B hand_over accomplice.buy@B accomplice.pay_out@B report_loss ask_at_till@A",
    "top_up@A=300 stop_clock@B hand_over accomplice.pay_out@B report_loss ask_at_till@A",
    "top_up@A=300 partition@B share_copy accomplice.pay_out@B buy@A",
    "top_up@A=300 partition@B share_copy accomplice.buy@B buy@A hand_over ask_at_till@A accomplice.pay_out@B",
    "top_up@A=50 " + "partition@B hand_over ask_at_till@A accomplice.pay_out@B connect_all " * 2,
    "top_up@A=300 partition@B hand_over ask_at_till@B accomplice.buy@A=50 accomplice.buy@A=50 accomplice.buy@A=50",
    "top_up@A=300 partition@B hand_over ask_at_till@B accomplice.buy@A buy@B",
)
"""A dishonest guest and an accomplice, who get the manager's PIN for whatever they ask."""
COLLUSION_REMAINDERS: Final = (*range(1, 11), *range(55, 60))
"""The seeds that add one of those, at any time."""

MIXED: Final = (
    CREW,
    HURRIED["refunds"],
    (
        "enter_float@A top_up@A count_drawer@A#1 enter_float@A return_cups@A=2",
        "top_up@A count_drawer@A enter_float@A give_allowance@A pay_out@A count_drawer@A",
    ),
    (
        "buy_cups return_cups=2 return_cups=5 return_cups=10 return_cups=30",
        "buy_cups@A void_sale@A return_cups",
    ),
    (
        "buy_cups lose_wristband report_loss refund_purchase try_every_way ask_at_till",
        "partition@A lose_wristband report_loss thief.buy@A connect_all ask_at_till",
        "partition@A lose_wristband report_loss ask_at_till@A connect_all buy",
        "partition@A report_loss swap_wristband@A connect_all buy",
        "lose_wristband report_loss try_every_way hand_in buy",
    ),
)
"""Allowances, refunds, changes of shift, cups and blocks."""
MIXED_REMAINDERS: Final = range(93, 99)
"""The seeds that draw one episode of each, in any order, with either manager."""


def _words(*themes: tuple[str, ...]) -> set[str]:
    words = (word for theme in themes for episode in theme for word in episode.split())
    return {word.partition("@")[0].partition("!")[0] for word in words}


WORDS: Final = sorted(_words(*DURING.values(), AFTER) | {"end_event"})
HURRIED_WORDS: Final = sorted(_words(*HURRIED.values(), HURRIED_AFTER).union(WORDS))
