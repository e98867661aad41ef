"""Every bound in the system, with its unit last in the name (docs/ARCHITECTURE.md, rule 8).

A value over its bound is refused by the side that sees it, with the error that blames the right party. Changing
one of these is a protocol change where the comment says so.
"""

from typing import Final

# --- Entry (protocol) -------------------------------------------------------------------------------------------
ENTRY_BODY_BYTES_MAX: Final = 32 * 1024
"""Largest body of one entry. A fork proof embeds two entries and a genesis: all but absurdly large ones fit."""
ENTRY_BYTES_MAX: Final = ENTRY_BODY_BYTES_MAX + 256
"""Largest entry: payload and signature."""
ENTRY_SEQ_MAX: Final = 2**32 - 1
ENTRY_KIND_MAX: Final = 2**16 - 1
TIME_MS_MAX: Final = 2**53
"""Milliseconds since 1970; the largest integer every JSON reader keeps exact."""
CBOR_DEPTH_MAX: Final = 8
"""Deepest nesting of any value we decode."""
CERTIFICATE_BYTES_MAX: Final = 4 * 1024
KNOWN_HEADS_MAX: Final = 512
"""How many earlier heads of its own device a genesis may name."""

# --- Sync (protocol) --------------------------------------------------------------------------------------------
FRAME_BYTES_MAX: Final = 1024 * 1024
"""One frame on a link, without its 4-byte length."""
HELLO_FRAME_BYTES_MAX: Final = 1024
"""Until the hello has been checked a peer may make us hold no more than this."""
BATCH_ENTRIES_MAX: Final = 512
BATCH_BYTES_MAX: Final = 256 * 1024
"""A run stops at whichever comes first; one entry always fits."""
BUCKETS_COUNT: Final = 64
FRONTIER_LOGS_PER_FRAME_MAX: Final = 4096
LOCATOR_IDS_MAX: Final = 40
"""Known ids at exponentially growing distances: 32 for the longest log, and the heads of forks."""
ANNOUNCE_LOGS_PER_FRAME_MAX: Final = 4096
ACK_LOGS_PER_FRAME_MAX: Final = 4096
HOPS_MAX: Final = 255
"""Links between a device and the author of a log, on the way that the log takes; also said where nobody knows."""
BRANCHES_PER_LOG_MAX: Final = 16
"""Heads and islands of one log that are held; more are named and stay where they were received."""
UNTRUSTED_BYTES_PER_LOG_MAX: Final = 1024 * 1024
"""What is taken in of one forked or revoked log from where it counts for nothing, by one run of a program: some 4,000
taps. More is named and stays where it was received; if a ruling lets it count, it is taken in."""
WANTS_IN_FLIGHT_PER_LINK_MAX: Final = 4096
LOGS_MAX: Final = 65_536
"""Logs in one heads response, and that a peer may name beyond those held here. Released versions hold no more."""
NAME_CHARS_MAX: Final = 64
NAME_BYTES_MAX: Final = 64
"""Of UTF-8: what the X.509 library takes as a common name."""
ZONE_CHARS_MAX: Final = 32

# --- Per-device quotas (protocol; docs/spec/quota.md) -----------------------------------------------------------
QUOTA_MONEY_LOGS_MAX: Final = 500
"""Starts with sales. Below `REVOCATION_CUT_LOGS_MAX`, so that one revocation can name them all."""
QUOTA_MONEY_BYTES_MAX: Final = 128 * 1024 * 1024
QUOTA_TELEMETRY_LOGS_MAX: Final = 500
QUOTA_TELEMETRY_BYTES_MAX: Final = 16 * 1024 * 1024
QUOTA_CONTROL_LOGS_MAX: Final = 1000
QUOTA_CONTROL_BYTES_MAX: Final = 128 * 1024 * 1024
QUOTA_OFFICE_LOGS_MAX: Final = 2500
"""Control logs of a manager or gateway. Each office command that publishes something opens one."""
QUOTA_FORWARDER_BYTES_MAX: Final = 2 * 1024 * 1024 * 1024
"""Control bytes of a role that may publish the whole venue's acknowledgements: 375 MB for 400,000 sales."""
QUOTA_WARN_SHARE: Final = 0.75
QUOTA_STOP_SHARE: Final = 0.95
"""A device starts no new work from here. The rest is for open orders, closing the drawer, and revocations."""
QUOTA_PAYMENT_SHARE: Final = 0.99
"""A reader starts no payment from here, even for an open order."""
REOPENING_LOGS_MAX: Final = 100
"""A reader with this many control logs no longer announces that it has reopened, until it sells."""
REFUSALS_REMEMBERED_MAX: Final = 65_536
"""Refused logs and heads that a node does not request again."""
PROOF_BYTES_PER_DEVICE_MAX: Final = 1024 * 1024
"""Fork proofs that one process publishes about one device. They count against the publisher's quota."""
CHECKS_PER_DEVICE_MAX: Final = 32_768
"""Online authorisations that the service answers for one device. Answers count against the gateway's quota."""
ACK_BURST_BYTES_MAX: Final = 8 * 1024 * 1024
ACK_BYTES_PER_S_MAX: Final = 1024
"""Acknowledgements that a gateway publishes for one device, after the burst. A normal one has 700 bytes."""

# --- Links ------------------------------------------------------------------------------------------------------
LINKS_MAX: Final = 64
DIALS_MAX: Final = 8
"""Peers that a device dials at once."""
DIAL_S_MAX: Final = 3.0
"""An address where nobody has answered for this long is given up: a host without power says nothing at all."""
HANDSHAKE_S_MAX: Final = 10.0
HANDSHAKES_MAX: Final = 64
"""Accepted connections that have not shown a certificate yet; one more ends the one that has taken longest."""
ACCEPT_PAUSE_S: Final = 0.005
"""Between two accepted connections, whatever becomes of them; those that come faster wait in the kernel."""
HANDSHAKE_PAUSE_S: Final = 0.1
"""Between two accepted handshakes: one costs milliseconds of the thread that sells; strangers get a twentieth of it."""
REFUSED_PEER_S: Final = 5.0
"""A device that broke a rule is not listened to for this long: it may not break the next one at once."""
CROSSING_S: Final = 2.0
"""Two links between two devices made within this long crossed each other; later the newer one is the one that lives."""
KEEPALIVE_S: Final = 1.5
LINK_SILENCE_S_MAX: Final = 5.0
"""A peer that says nothing for this long is gone (three keepalives and a stall)."""
WANT_RETRY_S: Final = 2.0
"""A want that brought nothing for this long is retried at another announcer."""
REPLICA_PENDING_BYTES_MAX: Final = 8 * 1024 * 1024
"""Accepted and not yet written: beyond this, links are not read until the disk has caught up."""
OUTBOX_BYTES_MAX: Final = 16 * 1024 * 1024
"""What waits for a slow peer; beyond this the link is closed and the peer compares again when it is back."""

REPLICA_SYNC_S: Final = 2.0
"""Others' entries are on the disk for good at most this long after they were written, and a commit later."""
TRACKED_REPLICAS_MAX: Final = 8
"""Devices that an author remembers as keeping one of its logs: those that keep most."""

# --- Cards ------------------------------------------------------------------------------------------------------
AMOUNT_MINOR_MAX: Final = 2**31 - 1
"""Largest amount or balance, in the currency's minor unit (cents)."""
CARD_SLOT_BYTES_MAX: Final = 128
CARD_SEQ_MAX: Final = 2**32 - 1
CARD_IMAGE_BYTES_MAX: Final = 256 * 1024
"""The file that holds an emulated wristband: its memory and its history."""
CARD_IMAGE_HISTORY_MAX: Final = 512
"""Earlier memories that an emulated wristband can be rolled back to; older ones are forgotten."""
INTENT_BYTES_MAX: Final = 32 * 1024
OPEN_INTENTS_MAX: Final = 1024
"""Unresolved taps of one reader: wristbands that were pulled away and never came back."""
UNFINISHED_PER_END_MAX: Final = 512
"""Those that one entry lists when a reader stops; there may be several entries."""
PRODUCTS_MAX: Final = 500
"""In one price list; it has to fit one entry."""
PRICES_CSV_BYTES_MAX: Final = 1024 * 1024
PRODUCT_NAME_CHARS_MAX: Final = 32
"""Also of a category: what a key and a receipt have room for."""
PRICE_HOURS_MAX: Final = 8
"""Other prices of one product by the time of day."""
STAFF_MAX: Final = 500
"""People in one list; it has to fit one entry."""
STAFF_CSV_BYTES_MAX: Final = 256 * 1024
TILL_NOTE_CHARS_MAX: Final = 64
"""What cash was taken out for."""
SALE_LINES_MAX: Final = 128
SALE_TENDERS_MAX: Final = 16
"""Ways in which one order is paid: wristbands, cards, cash."""
VOUCHERS_MAX: Final = 100_000
"""Vouchers that one command makes."""
STOCK_ROWS_MAX: Final = 1024
"""Products at bars in one delivery; it has to fit one entry."""
STOCK_NUMBER_MAX: Final = 1_000_000
"""Of one product, that one line of a delivery brings or moves away, or one order of the online shop takes."""
STOCK_CSV_BYTES_MAX: Final = 1024 * 1024
DOUBLE_SPEND_TAPS_MAX: Final = 16
"""Taps that one double-spend case shows; two are proof enough."""
DOUBLE_SPEND_BYTES_MAX: Final = DOUBLE_SPEND_TAPS_MAX * 2 * ENTRY_BYTES_MAX
"""A double-spend case: a genesis and a tap for each branch, and the root."""

# --- Offline allowance ------------------------------------------------------------------------------------------
ALLOWANCE_PERIOD_MAX: Final = 63
"""Venue periods; a packed card record has six bits for theirs."""
ALLOWANCE_TAPS_MAX: Final = 1_000_000
VELOCITY_WINDOW_S_MAX: Final = 3600
VELOCITY_SAMPLES_MAX: Final = 65_536
"""Moments at which a reader saw a wristband or heard of a tap, kept for the velocity limit; the oldest go first."""
CHECK_REQUEST_BYTES_MAX: Final = 64
CHECK_ANSWER_BYTES_MAX: Final = 8 * 1024
CHECK_TIMEOUT_S: Final = 10.0
"""How long staff is told that an answer is on its way; a check over a healthy mesh takes one or two."""
CHECKS_ASKED_MAX: Final = 1024
"""Questions that one reader remembers to have asked."""
CHECKS_PER_LOG_MAX: Final = 4096
"""Questions of one log that the settlement service answers; more are set aside."""

# --- Settlement -------------------------------------------------------------------------------------------------
UPSTREAM_BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
"""Body of one POST of runs, and of any other answer of the service that a gateway reads."""
UPSTREAM_BATCH_BYTES_MIN: Final = BATCH_BYTES_MAX
"""A gateway fills its first batch until it has this much, and later ones as far as the line has shown to carry."""
UPSTREAM_QUICK_S: Final = 5.0
"""A full batch that took no longer on its way is followed by one of twice the size; readers' checks wait behind one."""
UPSTREAM_RUNS_PER_BATCH_MAX: Final = 4096
REFUSAL_CHARS_MAX: Final = 400
"""Longest reason that the service gives for refusing a run."""
ACK_BYTES_MAX: Final = 16 * 1024
ACK_QUARANTINED_IDS_MAX: Final = 256
"""Entries set aside that one receipt names; it counts them all."""
STORE_EPOCHS_MAX: Final = 64
"""Epochs that one succession supersedes; more take several statements."""
ACKS_PER_RESPONSE_MAX: Final = 256
"""Receipts in one answer; 256 of the largest still fit into a batch."""
SETTLEMENT_CONNECTIONS_MAX: Final = 64
"""Unused; kept for programs that import it. The service limits requests (gateway.settlement.admission)."""
SETTLEMENT_CONNECTIONS_PER_DEVICE_MAX: Final = 4
"""A gateway needs one; one more than these ends the device's oldest."""
HTTP_SILENCE_S_MAX: Final = 30.0
"""A request or an answer of which nothing came for this long is given up; one that is merely slow goes on."""
HTTP_REQUEST_S_MAX: Final = 60.0
"""How long a gateway waits for the first byte of an answer: a batch has to arrive and to be booked before it."""
HTTP_IDLE_S_MAX: Final = 120.0
"""A connection without a request for this long is closed."""
HTTP_HEAD_BYTES_MAX: Final = 8 * 1024
VERIFY_ENTRIES_PER_STEP_MAX: Final = 512
"""Signatures checked in the background between two commits."""
UPSTREAM_RETRY_S: Final = 0.5
"""First pause after a failure upstream; it doubles up to the most, with jitter."""
UPSTREAM_RETRY_S_MAX: Final = 30.0
ACK_DELAY_S_MAX: Final = 5.0
"""How long a receipt may wait for its last signatures to be checked before a gateway publishes it all the same."""
UPSTREAM_POLL_S: Final = 1.0
"""How often a gateway looks for new local entries and for receipts that advanced."""

# --- Fiscal API ---------------------------------------------------------------------------------------------------
FISCAL_MARK_BYTES_MAX: Final = 8 * 1024
FISCAL_TEXT_CHARS_MAX: Final = 128
"""Of an id, a signature or a seed of the fiscal API; its longest have 64."""
FISCAL_RECORDS_MAX: Final = 2**32 - 1
"""In one outage."""
FISCAL_CLAIMS_MAX: Final = 64
"""Marks about one register that are kept unverified; with one more, those that are newest are verified."""
FISCAL_POLL_S: Final = 30.0
"""How often a gateway asks for new marks."""
FISCAL_MARK_DELAY_S_MAX: Final = 600.0
"""How long a mark may wait that says of some more sales that they were sent, as every one of a live evening does."""
FISCAL_WARN_S: Final = 18 * 3600
"""Age of a register's oldest unsent sale from which staff is told until when it must be sent,"""
FISCAL_URGE_S: Final = 22 * 3600
"""from which they are told so at every sale,"""
FISCAL_STOP_S: Final = 24 * 3600
"""and from which the register takes no new order."""
UNSENT_GROUPS_MAX: Final = 1024
"""Times of unsent sales that a register keeps; a day has 288. With one more, later sales count as old as the last."""
UNSENT_BYTES_MAX: Final = 64 * 1024

# --- Identity and enrolment ---------------------------------------------------------------------------------------
CERTIFICATE_ROLES_MAX: Final = 16
TOKEN_URI_CHARS_MAX: Final = 2048
PIN_BYTES_MAX: Final = 256
LOGS_PER_SIGNER_MAX: Final = 1024
"""Logs that one process opens: three lanes, and a new log where a transaction was rolled back after signing."""
KEY_FILE_BYTES_MAX: Final = 4 * 1024
REQUEST_BYTES_MAX: Final = 1024
"""A device's request to be enrolled: a name, two keys, two signatures."""
ENROLMENT_BYTES_MAX: Final = 64 * 1024 * 1024
"""The authority's answer: root, certificate and starter runs of a large event."""

# --- Venue document -----------------------------------------------------------------------------------------------
DOCUMENT_CHANGES_MAX: Final = 4096
DOCUMENT_OPERATIONS_MAX: Final = 16_384
"""Both limits are per manager: the library's time grows with the square of the operations on one key."""
DOCUMENT_CHANGE_OPERATIONS_MAX: Final = 2048
"""Operations in one change. Run-length coding lets 20 bytes claim billions, so they are counted before any is read."""
DOCUMENT_KEY_BYTES_MAX: Final = 256
DOCUMENT_CHANGE_DEPENDENCIES_MAX: Final = 256
ZONES_MAX: Final = 64
VENUE_NAME_CHARS_MAX: Final = 64

# --- Discovery ----------------------------------------------------------------------------------------------------
DISCOVERED_NAMES_MAX: Final = 1024
"""Instances of our service on the local network that are followed at once."""
PEER_ADDRESSES_MAX: Final = 8
ANNOUNCED_AGAIN_S_MIN: Final = 10.0
ANNOUNCED_AGAIN_S_MAX: Final = 60.0
"""A node announces itself again within these, and a quarter: networks that are joined late find each other by it."""
ANNOUNCEMENTS_PER_S_MAX: Final = 5.0
"""Of all nodes on one network together, where the bounds above leave room; each is about 250 bytes of multicast."""

# --- Programs -----------------------------------------------------------------------------------------------------
COMMAND_BYTES_MAX: Final = 4096
"""One line typed at a running program."""

STATUS_REQUEST_BYTES_MAX: Final = 64
"""One question of `tapmesh status` at a running program."""
STATUS_ANSWER_BYTES_MAX: Final = 4 * 1024 * 1024
STATUS_CLIENTS_MAX: Final = 8
"""Who may ask at once; one more is told so and let go."""
STATUS_SEND_S_MAX: Final = 2.0
"""How long whoever asked may take to read an answer; then it is let go."""
STATUS_IDLE_S_MAX: Final = 60.0
STATUS_PAUSE_S: Final = 0.2
"""An answer is given again for this long, so that many questions cost no more than one."""
STATUS_UNFINISHED_MAX: Final = 256
"""Unfinished taps of readers that stopped, in one status; the largest amounts come first."""
STATUS_MISSING_LOGS_MAX: Final = 256
"""Logs known to exist and not held that one answer names; it counts them all."""

# --- Phones that carry --------------------------------------------------------------------------------------------
PARCEL_BYTES_MAX: Final = BATCH_BYTES_MAX + 2 * ENTRY_BYTES_MAX
"""A run, the genesis of its log, and what seals them."""
PARCELS_PER_PHONE_MAX: Final = 4096
"""Pieces of logs on one phone: two million taps."""
PHONES_INVENTORY_BYTES_MAX: Final = 512 * 1024
"""What a phone says that it carries: a name of at most 90 bytes for each piece."""
PHONES_CONNECTIONS_MAX: Final = 64
"""Connections of phones; one more ends the one that has lasted longest."""
CARRIED_INTERVAL_S: Final = 10.0
"""At most one entry in this time says who carries what."""
CARRIED_LOGS_MAX: Final = 512
"""Logs that one such entry names."""
CARRYING_PHONES_MAX: Final = 256
"""Phones that a device remembers to carry something; those heard of first go first."""
BUNDLE_BYTES_MAX: Final = 1024 * 1024 * 1024
"""A file with what a phone, or a device, carries."""

# --- A reader's screen --------------------------------------------------------------------------------------------
SCREEN_COMMAND_BYTES_MAX: Final = 2048
"""One message of the page: a command as staff would type it."""
SCREEN_NUMBER_DIGITS_MAX: Final = 15
SCREEN_VIEWERS_MAX: Final = 8
"""Pages that show a reader at once; one more takes the place of the one that has looked longest."""
SCREEN_UNAUTHENTICATED_MAX: Final = 16
"""Connections that have not shown the key; one more ends the one that has taken longest."""
SCREEN_TABLETS_MAX: Final = 16
"""Tablets that are let in; for another one somebody is thrown out first."""
SCREEN_INVITED_S_MAX: Final = 300.0
"""How long the QR code works that lets a tablet in."""
SCREEN_REQUEST_S_MAX: Final = 5.0
"""How long a browser may take for its request, and for the answer."""
SCREEN_SEND_S_MAX: Final = 10.0
"""A page that has not taken what it was sent for this long is gone, or stands still."""

# --- Joining by code ----------------------------------------------------------------------------------------------
JOIN_DEVICES_MAX: Final = 1024
"""Devices on one sheet of join codes, and in one readers.csv."""
JOIN_SHEETS_MAX: Final = 4096
JOIN_SHEET_BYTES_MAX: Final = 4 * 1024 * 1024
JOIN_CSV_BYTES_MAX: Final = 4 * 1024 * 1024
JOIN_ASK_BYTES_MAX: Final = 32
"""The first message of a device: until its secret was found good, it may make the office hold no more than this."""
JOIN_REPLY_BYTES_MAX: Final = 4096
"""What the office says but for its answer: who the device will be, or why not."""
JOIN_CONNECTIONS_MAX: Final = 32
JOIN_CONNECTIONS_PER_ADDRESS_MAX: Final = 4
JOIN_WRONG_CODES_PER_ADDRESS_MAX: Final = 10
"""An address that gave this many wrong codes is not listened to again; a typing error never gets this far."""
JOIN_WRONG_CODES_MAX: Final = 100_000
"""After this many the office closes: with 300 codes out, the chance that one was guessed is 1 in 2,400 million."""
JOIN_WRONG_CODE_PAUSE_S: Final = 1.0
JOIN_ANSWERS_PER_DEVICE_MAX: Final = 20
"""How often one run of the office repeats a lost answer to the device that it is for."""
JOIN_STEP_S_MAX: Final = 30.0
JOIN_OFFICES_MAX: Final = 16
"""Offices that are tried, of those that announce themselves."""

# --- Settings -----------------------------------------------------------------------------------------------------
SETTINGS_BYTES_MAX: Final = 64 * 1024
"""A device's settings file."""

# --- Trust that changes -------------------------------------------------------------------------------------------
REVOCATION_CUT_LOGS_MAX: Final = 512
"""Logs that one revocation says something about; 57 bytes each, so that the largest still fits one entry."""
REVOCATION_NUMBER_MAX: Final = 2**32 - 1
BUNDLE_GENERATION_MAX: Final = 2**32 - 1
BUNDLE_BOXES_PER_ENTRY_MAX: Final = 256
"""Devices whose box of a bundle key is in one entry; a larger venue takes several."""

MONEY_RULES_MAX: Final = 255
ACCUSATIONS_PER_READER_MAX: Final = 8
"""Wristbands in whose double spends a reader may be by its word alone before people are told to look at it."""

# --- Latency ------------------------------------------------------------------------------------------------------
LATENCY_BODY_BYTES_MAX: Final = 16 * 1024
LATENCY_MEASURES_MAX: Final = 64
LATENCY_TAPS_MAX: Final = 4096
"""Taps that one entry tells of; a reader writes one long before."""
LATENCY_TAPS_PER_ENTRY: Final = 64
LATENCY_ENTRY_S_MIN: Final = 10.0
LATENCY_ENTRY_S_MAX: Final = 600.0
"""A reader tells of its taps once there are so many, or some time after the first of them: soon at first, then twice as
late each time, up to the most."""
LATENCY_US_MAX: Final = 3600 * 1_000_000
"""Longest stage; a longer one counts as this."""

# --- Planning -----------------------------------------------------------------------------------------------------
PLAN_BYTES_MAX: Final = 64 * 1024
"""A file that describes a venue for `tapmesh plan`."""
PLAN_READERS_PER_ZONE_MAX: Final = 10_000
PLAN_COURIERS_MAX: Final = 64
PLAN_STOPS_MAX: Final = 64
"""Stops of one courier's round."""
PLAN_DURATION_S_MAX: Final = 24 * 3600.0
"""Any length of time in a plan: a round, an outage, a walk."""
PLAN_HORIZON_S: Final = 72 * 3600.0
"""Three days: what has not been heard by then is not heard during the event."""
PLAN_SAMPLES_MAX: Final = 1_000_000
PLAN_SEED_MAX: Final = 2**31 - 1

# --- Card terminals -----------------------------------------------------------------------------------------------
CARD_TERMINAL_TILLS_MAX: Final = 99
"""Tills that one terminal can tell apart: their number has two digits."""
CARD_TERMINAL_MESSAGE_BYTES_MAX: Final = 4096
"""One answer of a terminal; real ones have about a hundred bytes."""
CARD_TERMINAL_DIAL_S_MAX: Final = 5.0
"""A terminal that has not taken the connection for this long is off, or on another network."""
CARD_TERMINAL_ANSWER_S_MAX: Final = 180.0
"""From the request to the end of the answer: a guest looks for the card, holds it and types a PIN."""
CARD_TERMINAL_PAUSE_S: Final = 0.5
"""An answer that ends with a whole field is whole once nothing has followed for this long
(`reader/bank_cards/caisse_ap.py`)."""

# --- The online shop ----------------------------------------------------------------------------------------------
SHOP_CONNECTIONS_MAX: Final = 32
"""Connections of the shop; one more ends the one that has lasted longest."""
SHOP_REQUEST_BYTES_MAX: Final = 4096
SHOP_ORDER_ID_CHARS_MAX: Final = 64
SHOP_ORDERS_MAX: Final = 200_000
"""Orders that the service remembers, refused ones too: they are in its memory, some 400 bytes each."""
