"""System-wide limits and timeouts. Each name includes its unit (docs/design/architecture.md, rule 8).

Changing a value in a section marked "protocol" changes the protocol.
"""

from typing import Final

# --- Entry (protocol) -------------------------------------------------------------------------------------------
ENTRY_BODY_BYTES_MAX: Final = 32 * 1024
"""Large enough for a fork proof, which embeds a genesis and two entries of any ordinary size."""
ENTRY_BYTES_MAX: Final = ENTRY_BODY_BYTES_MAX + 256
"""Largest entry: payload and signature."""
ENTRY_HEAD_BYTES: Final = 8
"""Upper bound for the CBOR header of an entry in a batch."""
ENTRY_SEQ_MAX: Final = 2**32 - 1
ENTRY_KIND_MAX: Final = 2**16 - 1
TIME_MS_MAX: Final = 2**53
"""Milliseconds since 1970; the largest integer every JSON reader keeps exact."""
CBOR_DEPTH_MAX: Final = 8
CERTIFICATE_BYTES_MAX: Final = 4 * 1024
KNOWN_HEADS_MAX: Final = 512
"""Heads of the device's earlier logs in one genesis."""
CHAINED_HEADS_MAX: Final = 16
"""The same in a chained mesh, where a device may have far more logs."""

NIGHTS_MAX: Final = 1000
"""The highest number of a night. A reader uses up its quota of money logs first."""

# --- Sync (protocol) --------------------------------------------------------------------------------------------
FRAME_BYTES_MAX: Final = 1024 * 1024
"""Excludes the 4-byte length prefix."""
HELLO_FRAME_BYTES_MAX: Final = ENTRY_BODY_BYTES_MAX + 16
"""The frame limit until the peer's hello is accepted. A revocation may arrive before that."""
BATCH_ENTRIES_MAX: Final = 512
BATCH_BYTES_MAX: Final = 256 * 1024
"""A batch ends at whichever limit it reaches first. A single entry always fits."""
BUCKETS_COUNT: Final = 64
FRONTIER_LOGS_PER_FRAME_MAX: Final = 4096
LOCATOR_IDS_MAX: Final = 40
"""Known ids at exponentially growing distances: 32 for the longest log, and the heads of forks."""
ANNOUNCE_LOGS_PER_FRAME_MAX: Final = 4096
ACK_LOGS_PER_FRAME_MAX: Final = 4096
HOPS_MAX: Final = 255
"""Distance from a log's author along its broadcast tree. This value also means "unknown"."""
BRANCHES_PER_LOG_MAX: Final = 16
"""Includes detached segments. Further branches are reported and not stored."""
UNTRUSTED_BYTES_PER_LOG_MAX: Final = 1024 * 1024
"""Accepted per process beyond a log's fork or revocation cutoff: about 4,000 taps. The rest is reported, and fetched
only if a later cutoff makes it valid.
"""
WANTS_IN_FLIGHT_PER_LINK_MAX: Final = 4096
LOGS_MAX: Final = 65_536
"""Logs in one heads response, and that a peer may advertise beyond ours."""
CHAINED_LOGS_MAX: Final = 200_000
"""Logs that a peer may advertise beyond ours in a chained mesh. Their summaries fit in `OUTBOX_BYTES_MAX`."""
NAME_CHARS_MAX: Final = 64
NAME_BYTES_MAX: Final = 64
"""The X.509 library's limit for a common name, in UTF-8."""
ZONE_CHARS_MAX: Final = 32

# --- Per-device quotas (protocol; docs/spec/quota.md) -----------------------------------------------------------
QUOTA_MONEY_LOGS_MAX: Final = 500
"""Each process that sells opens one. Below `REVOCATION_CUT_LOGS_MAX`, so that one revocation can list them all."""
QUOTA_MONEY_BYTES_MAX: Final = 128 * 1024 * 1024
QUOTA_TELEMETRY_LOGS_MAX: Final = 500
QUOTA_TELEMETRY_BYTES_MAX: Final = 16 * 1024 * 1024
QUOTA_CONTROL_LOGS_MAX: Final = 1000
QUOTA_CONTROL_BYTES_MAX: Final = 128 * 1024 * 1024
QUOTA_OFFICE_LOGS_MAX: Final = 2500
"""Control logs of a gateway, or of a manager with other roles."""
QUOTA_CHAINED_LOGS_FACTOR: Final = 8
"""An office, whose logs are chained, may have this many times as many. Each command that writes opens one."""
QUOTA_FORWARDER_BYTES_MAX: Final = 2 * 1024 * 1024 * 1024
"""Control bytes of a role that may publish the whole venue's acknowledgements: unbatched, 375 MB for 400,000 sales."""
SIGNED_QUOTA_LOGS_MAX: Final = 100_000
SIGNED_QUOTA_BYTES_MIN: Final = 4 * 1024 * 1024
"""A member stops 1% short of its quota, which must leave room for the largest entry."""
SIGNED_QUOTA_BYTES_MAX: Final = 256 * 1024 * 1024 * 1024
"""Every entry has a 64-byte signature, so a log of this size stays below `ENTRY_SEQ_MAX`."""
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
"""Online checks that the service answers for one device. Responses count against the gateway's quota."""
ACK_BURST_BYTES_MAX: Final = 8 * 1024 * 1024
ACK_BYTES_PER_S_MAX: Final = 1024
"""Acknowledgements that a gateway publishes for one device, after the burst. A normal one has 700 bytes."""

# --- Links ------------------------------------------------------------------------------------------------------
LINKS_MAX: Final = 64
DIALS_MAX: Final = 8
DIAL_S_MAX: Final = 3.0
"""Connect timeout. A host without power does not refuse connections."""
HANDSHAKE_S_MAX: Final = 10.0
HANDSHAKES_MAX: Final = 64
"""Inbound connections that are not authenticated yet. The next one evicts the oldest."""
ACCEPT_PAUSE_S: Final = 0.005
"""Minimum interval between accepts. Faster connections wait in the kernel's backlog."""
HANDSHAKE_PAUSE_S: Final = 0.1
"""Minimum interval between inbound handshakes, which limits them to about 5% of the thread that handles taps."""
REFUSED_PEER_S: Final = 5.0
"""Ban after a protocol violation."""
CROSSING_S: Final = 2.0
"""Duplicate links opened within this time count as a simultaneous open. Otherwise the newer link wins."""
KEEPALIVE_S: Final = 1.5
LINK_SILENCE_S_MAX: Final = 5.0
"""Idle timeout: three keepalives and a stall."""
WANT_RETRY_S: Final = 2.0
"""A request without progress for this long is retried at another peer."""
REPLICA_PENDING_BYTES_MAX: Final = 8 * 1024 * 1024
"""Accepted but unwritten entries. Above this, links are not read until the disk catches up."""
OUTBOX_BYTES_MAX: Final = 16 * 1024 * 1024
"""Frames queued for a slow peer. Above this, the link is closed."""

REPLICA_SYNC_S: Final = 2.0
"""Longest delay between writing replicated entries and starting their fsync."""
BACKGROUND_WRITE_BYTES: Final = 256 * 1024
"""A register commits replicated entries and checkpoints in parts of about this size: 26 ms on an SD card."""
TRACKED_REPLICAS_MAX: Final = 8
"""Replicas that an author tracks per log. The most complete ones are retained."""

# --- Wristbands and sales ---------------------------------------------------------------------------------------
AMOUNT_MINOR_MAX: Final = 2**31 - 1
"""Largest amount or balance, in the currency's minor unit (cents)."""
TOTAL_MINOR_MAX: Final = 2**53
"""Largest total, such as a drawer's cash: the largest integer that every JSON parser represents exactly."""
CARD_SLOT_BYTES_MAX: Final = 128
CARD_SEQ_MAX: Final = 2**32 - 1
CARD_IMAGE_BYTES_MAX: Final = 256 * 1024
"""The file that holds an emulated wristband: its memory and its history."""
CARD_IMAGE_HISTORY_MAX: Final = 512
"""Snapshots that an emulated wristband can be rolled back to."""
INTENT_BYTES_MAX: Final = 32 * 1024
OPEN_INTENTS_MAX: Final = 1024
"""Unresolved taps of one reader: wristbands that were pulled away and never came back."""
UNFINISHED_PER_END_MAX: Final = 512
"""Unresolved taps per END entry. A reader may write several entries at shutdown."""
STATEMENT_BYTES_MAX: Final = 32 * 1024 * 1024
STATEMENT_TAGS_MAX: Final = 1_000_000
STATEMENT_FILES_MAX: Final = 2048
"""A bank statement, or all those in a zip archive together, when unpacked."""
CLAIM_LIST_BYTES_MAX: Final = 8 * 1024 * 1024
CODE_LIST_BYTES_MAX: Final = 16 * 1024 * 1024
TICKET_FILE_BYTES_MAX: Final = 128 * 1024 * 1024
TICKET_TILLS_CHARS_MAX: Final = 1000
TICKET_LIST_ROWS_MAX: Final = 500
"""Tickets per entry, which then has 10 kB."""
TABLE_ROWS_MAX: Final = 20_000
"""Non-empty rows in a list's CSV file or worksheet, including those that are skipped."""
LONG_LIST_ROWS_MAX: Final = 300_000
"""The same, in a list of tickets, printed codes or claims, whether it is a CSV file or a workbook."""
LONG_WORKBOOK_SCALE: Final = 16
"""Such a workbook may have this many times the cells and unpacked bytes of another list's."""
TABLE_COLUMNS_MAX: Final = 1024
TABLE_CELLS_MAX: Final = 500_000
WORKBOOK_ROWS_MAX: Final = 5_000
WORKBOOK_CELLS_MAX: Final = 40_000
"""Filled rows and cells in all sheets of a workbook. They take longer to read than those of a CSV file."""
WORKBOOK_XML_BYTES_MAX: Final = 8 * 1024 * 1024
"""Unpacked size of a workbook, without its pictures."""
WORKBOOK_BYTES_MAX: Final = 32 * 1024 * 1024
"""An .xlsx or .ods file, which may hold pictures. The `_CSV_BYTES_MAX` limits apply to text files."""
WORKBOOK_PARTS_MAX: Final = 2048
"""Files in a workbook's archive, including pictures."""
BACKUP_BYTES_MAX: Final = 8 * 10**9
"""A backup file that the office's first page opens."""
BACKUP_UNPACKED_BYTES_MAX: Final = 16 * 10**9
"""Several times the reference event, whose backup has the logs thrice: the office's, the gateway's and the ledger's."""
BACKUP_FILES_MAX: Final = 50_000
PRODUCTS_MAX: Final = 500
"""The price list must fit in one entry."""
PRICES_CSV_BYTES_MAX: Final = 1024 * 1024
PRODUCT_NAME_CHARS_MAX: Final = 32
"""Product and category names must fit on a button and a receipt."""
PRICE_HOURS_MAX: Final = 8
"""Time-dependent prices per product."""
STAFF_MAX: Final = 500
"""The staff list must fit in one entry."""
STAFF_CSV_BYTES_MAX: Final = 256 * 1024
TILL_NOTE_CHARS_MAX: Final = 64
SELLER_TEXT_CHARS_MAX: Final = 128
"""Each of the seller's details on a receipt, such as the address."""
SALE_LINES_MAX: Final = 128
SALE_TENDERS_MAX: Final = 16
"""Payments per order."""
VOUCHERS_MAX: Final = 100_000
"""Vouchers that one command makes."""
TRADER_BARS_MAX: Final = 1024
"""Registers in one assignment to a trader."""
TRADER_AMOUNT_MINOR_MAX: Final = 2**53
"""A payment to a trader, or a total of its statement."""
STOCK_ROWS_MAX: Final = 1024
"""A delivery must fit in one entry."""
STOCK_NUMBER_MAX: Final = 1_000_000
"""Quantity of a product in one delivery row or online order."""
STOCK_CSV_BYTES_MAX: Final = 1024 * 1024
DOUBLE_SPEND_TAPS_MAX: Final = 16
"""Taps in one double-spend proof. Two are sufficient."""
DOUBLE_SPEND_BYTES_MAX: Final = DOUBLE_SPEND_TAPS_MAX * 2 * ENTRY_BYTES_MAX
"""A double-spend proof: the root certificate, and a genesis and entry for each tap."""
DECISION_TAPS_MAX: Final = 1024
"""Taps of other branches that a manager's decision lists, at 17 bytes each."""

# --- Offline limits ---------------------------------------------------------------------------------------------
ALLOWANCE_PERIOD_MAX: Final = 63
"""The last venue period. A packed wristband record stores it in six bits."""
ALLOWANCE_TAPS_MAX: Final = 1_000_000
VELOCITY_WINDOW_S_MAX: Final = 3600
VELOCITY_SAMPLES_MAX: Final = 65_536
"""Tap times that a reader caches for the velocity limit. The oldest are evicted."""
CHECK_REQUEST_BYTES_MAX: Final = 64
CHECK_ANSWER_BYTES_MAX: Final = 8 * 1024
CHECK_TIMEOUT_S: Final = 10.0
"""Time for which an online check is shown as pending. A healthy mesh needs one or two seconds."""
CHECKS_PER_LOG_MAX: Final = 4096
"""Online check requests per log that the service answers. Further ones are quarantined."""

# --- Settlement -------------------------------------------------------------------------------------------------
UPSTREAM_BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
"""Body of an upload to the settlement service, or of any response from it."""
UPSTREAM_RUNS_PER_BATCH_MAX: Final = 4096
REFUSAL_CHARS_MAX: Final = 400
"""The service's reason for refusing a batch."""
ACK_BYTES_MAX: Final = 16 * 1024
ACK_QUARANTINED_IDS_MAX: Final = 256
"""Quarantined entries listed in an acknowledgement. Its count includes all of them."""
ACK_BATCH_LOGS_MAX: Final = 256
"""Logs in one acknowledgement batch, which then stays within `ACK_BYTES_MAX`."""
ACK_BATCH_INTERVAL_S: Final = 10.0
"""Interval between acknowledgement batches in a busy venue, and the longest that a log waits for one."""
STANDINGS_INTERVAL_S: Final = 10.0
"""The shortest time between two standing updates. Each costs a zone a request, and coalesces a wristband's taps."""
STANDINGS_PER_ENTRY_MAX: Final = 256
STANDING_SPENT_MAX: Final = 16
"""The spent records that a standing lists beyond a gap in the wristband's history."""
ACK_BATCH_BURST_MAX: Final = 60
"""Batches that are published without waiting, after a quiet period."""
ACK_SNAPSHOT_BATCHES: Final = 256
"""A gateway acknowledges all logs again after this many batches."""
STORE_EPOCHS_MAX: Final = 64
"""Epochs that one succession supersedes; more take several statements."""
ACKS_PER_RESPONSE_MAX: Final = 256
"""Even the largest acknowledgements stay within `UPSTREAM_BATCH_BYTES_MAX`."""
SETTLEMENT_CONNECTIONS_PER_DEVICE_MAX: Final = 4
"""The capacity of each device's `ConnectionLimit`. A gateway needs one connection."""
HTTP_SILENCE_S_MAX: Final = 30.0
"""A request or response without progress for this long is aborted. Slow transfers continue."""
HTTP_REQUEST_S_MAX: Final = 60.0
"""Timeout for a response's first byte, which includes uploading and posting the batch."""
HTTP_IDLE_S_MAX: Final = 120.0
"""A connection without a request for this long is closed."""
HTTP_HEAD_BYTES_MAX: Final = 8 * 1024
VERIFY_ENTRIES_PER_STEP_MAX: Final = 512
"""Signatures checked in the background between two commits."""
UPSTREAM_RETRY_S: Final = 0.5
"""Initial delay of the jittered exponential backoff."""
UPSTREAM_RETRY_S_MAX: Final = 30.0
ACK_DELAY_S_MAX: Final = 5.0
"""Time that a gateway waits for an acknowledgement to be fully verified before publishing it anyway."""
UPSTREAM_POLL_S: Final = 1.0
"""Interval at which a gateway looks for new local entries and acknowledgements."""
UPSTREAM_IDLE_S: Final = 25
"""Interval at which an idle uplink exchanges heartbeats with the ledger."""
UPSTREAM_WAIT_S: Final = 40
"""Duration of a long poll. Proxies commonly close a connection after 50 s of silence."""

# --- Fiscal API ---------------------------------------------------------------------------------------------------
FISCAL_MARK_BYTES_MAX: Final = 8 * 1024
FISCAL_TEXT_CHARS_MAX: Final = 128
"""Ids, signatures and seeds of the fiscal API. Its longest have 64 characters."""
FISCAL_RECORDS_MAX: Final = 2**32 - 1
"""Records per outage."""
FISCAL_CLAIMS_MAX: Final = 64
"""Unverified fiscal acknowledgements per register. One more triggers verification of the newest."""
FISCAL_POLL_S: Final = 30.0
"""Interval at which a gateway polls for fiscal acknowledgements."""
FISCAL_MARK_DELAY_S_MAX: Final = 600.0
"""Longest delay in publishing a fiscal acknowledgement that only reports routine progress."""
FISCAL_WARN_S: Final = 18 * 3600
"""Age of a register's oldest unsubmitted sale at which staff are warned of the deadline."""
FISCAL_URGE_S: Final = 22 * 3600
"""Age at which the warning is repeated with every sale."""
FISCAL_STOP_S: Final = 24 * 3600
"""Age at which the register refuses new orders."""
UNSENT_GROUPS_MAX: Final = 1024
"""Time buckets of unsubmitted sales; a day has 288. Beyond this, new sales join the last bucket."""
UNSENT_BYTES_MAX: Final = 64 * 1024

# --- Identity and enrolment ---------------------------------------------------------------------------------------
CERTIFICATE_ROLES_MAX: Final = 16
TOKEN_URI_CHARS_MAX: Final = 2048
PIN_BYTES_MAX: Final = 256
LOGS_PER_SIGNER_MAX: Final = 1024
"""Logs that one process opens: one per lane, one for acknowledgements, and another after each rolled-back commit."""
KEY_FILE_BYTES_MAX: Final = 4 * 1024
REQUEST_BYTES_MAX: Final = 1024
"""A device's request to be enrolled: a name, two keys, two signatures."""
ENROLMENT_BYTES_MAX: Final = 64 * 1024 * 1024
"""An enrolment response, including the bootstrap bundle of a large event."""

# --- Venue configuration ------------------------------------------------------------------------------------------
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
"""Tracked mDNS service instances."""
PEER_ADDRESSES_MAX: Final = 8
CONTACT_ADDRESSES_MAX: Final = 4
DIAL_ADDRESSES_MAX: Final = 16
"""The addresses tried in one dial, from all sources."""
CONFIRMED_CONTACTS_MAX: Final = 256
"""The devices whose addresses are saved."""
SHARED_CONTACTS_MAX: Final = 32
"""Contacts in one message, and contacts kept from one peer."""
SHARING_PEERS_MAX: Final = 16
"""The peers whose shared contacts are kept."""
PEER_CACHE_BYTES_MAX: Final = 64 * 1024
ANNOUNCED_AGAIN_S_MIN: Final = 10.0
ANNOUNCED_AGAIN_S_MAX: Final = 60.0
"""Range of the mDNS announcement interval, before 25% jitter. Repeats let networks that merge later find each other."""
ANNOUNCEMENTS_PER_S_MAX: Final = 5.0
"""Target rate for all nodes on a network together, within that range. Each is about 250 bytes of multicast."""

# --- Programs -----------------------------------------------------------------------------------------------------
COMMAND_BYTES_MAX: Final = 4096
"""A line typed into a running program."""

STATUS_REQUEST_BYTES_MAX: Final = 64
STATUS_ANSWER_BYTES_MAX: Final = 4 * 1024 * 1024
STATUS_CLIENTS_MAX: Final = 8
"""Concurrent clients of `tapmesh status`. The next one gets an error and is disconnected."""
STATUS_SEND_S_MAX: Final = 2.0
"""Time for a client to read its response."""
STATUS_IDLE_S_MAX: Final = 60.0
STATUS_PAUSE_S: Final = 0.2
"""Lifetime of the cached status response."""
STATUS_UNFINISHED_MAX: Final = 256
"""Unfinished taps of readers that stopped, in one status; the largest amounts come first."""
STATUS_MISSING_LOGS_MAX: Final = 256
"""Incomplete logs listed in one status. Its count includes all of them."""

# --- Courier phones -----------------------------------------------------------------------------------------------
PARCEL_BYTES_MAX: Final = BATCH_BYTES_MAX + 2 * ENTRY_BYTES_MAX
"""An encrypted chunk: a batch, its log's genesis, and encryption overhead."""
PARCELS_PER_PHONE_MAX: Final = 4096
"""Encrypted chunks on one phone. A longer inventory is trimmed."""
PHONES_INVENTORY_BYTES_MAX: Final = 512 * 1024
"""A parcel in an envelope, with a key box for each device."""
PHONES_CONNECTIONS_MAX: Final = 64
"""The capacity of a `ConnectionLimit`."""
CARRIED_INTERVAL_S: Final = 10.0
"""Minimum interval between CARRIED entries."""
CARRIED_LOGS_MAX: Final = 512
"""Logs per CARRIED entry."""
CARRYING_PHONES_MAX: Final = 256
"""Phones whose contents a device tracks. The oldest are evicted."""

# --- A reader's screen --------------------------------------------------------------------------------------------
SCREEN_COMMAND_BYTES_MAX: Final = 2048
"""A staff command sent by the page."""
SCREEN_NUMBER_DIGITS_MAX: Final = 15
SCREEN_VIEWERS_MAX: Final = 8
"""Pages connected to a reader. The next one evicts the oldest."""
SCREEN_UNAUTHENTICATED_MAX: Final = 16
"""Connections that have not presented the key: the capacity of a `ConnectionLimit`."""
SCREEN_TABLETS_MAX: Final = 16
"""Paired tablets. One must be removed before another can be paired."""
SCREENS_REMEMBERED_MAX: Final = 64
"""Screens whose cashier and last order a register keeps. The next one evicts the oldest."""
SCREEN_INVITED_S_MAX: Final = 300.0
"""Lifetime of a pairing QR code."""
SCREEN_REQUEST_S_MAX: Final = 5.0
"""Time for a browser to send its request, and to read the response."""
SCREEN_SEARCH_S_MAX: Final = 60.0
"""The search for an old receipt reads all sales since, which takes a small board many seconds."""
SCREEN_SEND_S_MAX: Final = 10.0
"""A page that does not read its updates for this long is disconnected."""
DASHBOARD_CONNECTIONS_MAX: Final = 128
"""Browser connections to `tapmesh dashboard`: the capacity of a `ConnectionLimit`."""

# --- Joining by code ----------------------------------------------------------------------------------------------
JOIN_DEVICES_MAX: Final = 1024
"""Devices on one sheet of join codes, and in one readers.csv."""
JOIN_SHEETS_MAX: Final = 4096
JOIN_SHEET_BYTES_MAX: Final = 4 * 1024 * 1024
JOIN_CSV_BYTES_MAX: Final = 4 * 1024 * 1024
JOIN_ASK_BYTES_MAX: Final = 32
"""A device's first message, which is read before it is authenticated."""
JOIN_REPLY_BYTES_MAX: Final = 4096
"""An assignment or refusal from the office."""
JOIN_CONNECTIONS_MAX: Final = 32
JOIN_CONNECTIONS_PER_ADDRESS_MAX: Final = 4
JOIN_WRONG_CODES_PER_ADDRESS_MAX: Final = 10
"""Wrong codes before an address is blocked. The check character catches typing errors earlier."""
JOIN_WRONG_CODES_MAX: Final = 100_000
"""Wrong codes before the server stops. With 300 open codes, the odds of a correct guess are 1 in 2,400 million."""
JOIN_WRONG_CODE_PAUSE_S: Final = 1.0
JOIN_ANSWERS_PER_DEVICE_MAX: Final = 20
"""Enrolment responses, including retries, that one server process sends to one device."""
JOIN_STEP_S_MAX: Final = 30.0
JOIN_OFFICES_MAX: Final = 16
"""Discovered offices that a joining device tries."""

# --- Settings -----------------------------------------------------------------------------------------------------
SETTINGS_BYTES_MAX: Final = 64 * 1024

# --- Revocation and keys ------------------------------------------------------------------------------------------
REVOCATION_CUT_LOGS_MAX: Final = 512
"""Logs in one revocation's cutoff. At 57 bytes each, they fit in one entry."""
REVOCATION_NUMBER_MAX: Final = 2**32 - 1
BUNDLE_GENERATION_MAX: Final = 2**32 - 1
BUNDLE_BOXES_PER_ENTRY_MAX: Final = 256
"""Recipients of a bundle key per entry. A larger venue uses several entries."""

MONEY_RULES_MAX: Final = 255
ACCUSATIONS_PER_READER_MAX: Final = 8
"""Wristbands whose double spends may rest on one reader's uncorroborated taps before that reader is flagged."""

# --- Latency ------------------------------------------------------------------------------------------------------
LATENCY_BODY_BYTES_MAX: Final = 16 * 1024
LATENCY_MEASURES_MAX: Final = 64
LATENCY_TAPS_MAX: Final = 4096
"""Taps in one LATENCY entry. Readers write far smaller ones."""
LATENCY_TAPS_PER_ENTRY: Final = 64
LATENCY_ENTRY_S_MIN: Final = 10.0
LATENCY_ENTRY_S_MAX: Final = 600.0
"""A reader reports after `LATENCY_TAPS_PER_ENTRY` taps, or after a delay from the first that doubles up to this."""
LATENCY_US_MAX: Final = 3600 * 1_000_000
"""Longer durations are clamped to this."""

# --- Heartbeats (protocol; docs/spec/heartbeat.md) -----------------------------------------------------------------
HEARTBEAT_BYTES_MAX: Final = 4096
HEARTBEAT_CONTACTS_MAX: Final = 64
"""Ended links and phone visits in one heartbeat, and remembered for one log. The newest are kept."""
HEARTBEAT_INTERVAL_S_MAX: Final = 6 * 3600
CLOCK_READINGS_MAX: Final = 64
COURIER_INTERVAL_MINUTES_MAX: Final = 24 * 60

# --- Device health (protocol; docs/spec/health.md) -----------------------------------------------------------------
HEALTH_FAULTS_MAX: Final = 32
HEALTH_TEXT_BYTES_MAX: Final = 256
DISK_LOW_BYTES: Final = 256 * 1024 * 1024
"""With less free space, a device warns the operator."""
DISK_FULL_BYTES: Final = 64 * 1024 * 1024
"""With less, a reader takes no orders. It is room for about 250,000 taps, which keep arriving from peers."""

# --- Delivery confirmations (protocol; docs/spec/updates.md) -------------------------------------------------------
CONFIRMATION_DEVICES_MAX: Final = 15
CONFIRMATION_UPDATES_MAX: Final = 256
"""Update ids for each device in one entry."""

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
"""An entry that takes longer than this to arrive is treated as never arriving."""
PLAN_SAMPLES_MAX: Final = 1_000_000
PLAN_SEED_MAX: Final = 2**31 - 1

# --- Bank card terminals ------------------------------------------------------------------------------------------
CARD_TERMINAL_TILLS_MAX: Final = 99
"""Tills that one terminal can tell apart: their number has two digits."""
CARD_TERMINAL_MESSAGE_BYTES_MAX: Final = 4096
"""A terminal's response. Real ones have about a hundred bytes."""
CARD_TERMINAL_DIAL_S_MAX: Final = 5.0
"""Connect timeout, after which the terminal is assumed to be off or on another network."""
CARD_TERMINAL_ANSWER_S_MAX: Final = 180.0
"""Timeout for a whole payment: the guest has to find a bank card, present it and enter a PIN."""
CARD_TERMINAL_PAUSE_S: Final = 0.5
"""Silence after a complete field that marks the end of a response (`reader/bank_cards/caisse_ap.py`)."""

# --- The online shop ----------------------------------------------------------------------------------------------
SHOP_CONNECTIONS_MAX: Final = 1024
"""The capacity of a `ConnectionLimit`. A reverse proxy opens a connection for each request of a rush."""
SHOP_REQUEST_BYTES_MAX: Final = 4096
SHOP_ORDER_ID_CHARS_MAX: Final = 64
SHOP_ORDERS_MAX: Final = 200_000
"""Orders that the service keeps in memory, including refused ones, at about 400 bytes each."""

# Claims and the guest page
GUEST_PAGE_ADDRESS_CHARS_MAX: Final = 100
"""Keeps the QR code with the access link small enough for a receipt."""
PAYEE_NAME_CHARS_MAX: Final = 70
"""The limit in a SEPA credit transfer."""
PAYEE_ADDRESS_CHARS_MAX: Final = 140
PAYEE_ACCOUNT_CHARS_MAX: Final = 50
"""An account number outside SEPA, with its separators."""
EMAIL_BYTES_MAX: Final = 254
SEALED_CLAIM_BYTES_MAX: Final = 1400
CLAIMS_PER_REQUEST_MAX: Final = 400
"""Claims that the office fetches or erases at once. Their ids fit in `GUEST_REQUEST_BYTES_MAX`."""
CLAIMS_PER_WRISTBAND_MAX: Final = 5
"""Open claims on the guest page. A further one replaces the newest, and is marked as contested."""
CLAIM_VERSIONS_MAX: Final = 5
"""Versions of a corrected claim that the guest page keeps. The office may be paying an earlier one."""
GUEST_REQUEST_BYTES_MAX: Final = 16 * 1024
GUEST_CONNECTIONS_MAX: Final = 256
GUEST_CLIENTS_MAX: Final = 100_000
"""Clients whose failed attempts the guest page remembers."""
