openapi: 3.1.0
info:
  title: tapmesh webhooks
  version: "1"
  license: {name: Apache 2.0, identifier: Apache-2.0}
  description: |
    The requests that a device sends to an upstream of the form `json+https://HOST/PATH`. Both kinds go to that one URL.
    docs/administration/backends.md explains the set-up and the sums, and has an example receiver.

    Later versions may add properties, and values to any `x-extensible-enum`: ignore those that you do not know.
    `version` changes only when an existing meaning changes.

security:
  - signature: []
  - {signature: [], basic: []}
  - {signature: [], bearer: []}

webhooks:
  taps:
    post:
      operationId: receiveTaps
      summary: Store a batch of wristband taps
      description: |
        Keep one row per `tap`, with the highest `revision`. Batches start at 100 events and grow to 1,000, at about
        850 bytes per tap.

        An idle device sends an empty batch every 15 seconds, to keep `tapmesh status` current. Respond with 2xx; 400 and
        422 also count as reachable. If the empty batch fails otherwise, the device repeats an event that you accepted.
      parameters: &headers
        - $ref: "#/components/parameters/WebhookId"
        - $ref: "#/components/parameters/WebhookTimestamp"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/TapBatch"}
      responses: &responses
        2XX:
          description: |
            The batch is durably stored. This is the only response that ends its delivery. An HTML page counts too, but
            may be a maintenance or login page, so the device warns of it. Respond with 204 to avoid that.
        3XX:
          description: The device warns the operator and retries. It does not follow redirects.
        "401":
          description: |
            The device signs again with the time in `Date`, since some boards have no clock. If that fails too, it warns
            the operator to check the secret and credentials, and retries.
          headers:
            Date: {schema: {type: string}}
        "408": {$ref: "#/components/responses/Failed"}
        "410":
          description: The device warns the operator and retries.
        "413":
          description: The device halves its batches until they succeed, and keeps that size.
        "425": {$ref: "#/components/responses/Failed"}
        "429": {$ref: "#/components/responses/TryLater"}
        4XX:
          description: |
            The device halves the batch until it succeeds or one event fails alone, which becomes a dead letter. It does
            the same after a timeout.
        5XX: {$ref: "#/components/responses/Failed"}
  sales:
    post:
      operationId: receiveSales
      summary: Store a batch of sales and refunds
      description: |
        Sent only if the address begins with `sales+`. Keep one row per `sale`, with the highest `revision`. A batch stays
        below about 1 MB; one sale with 128 lines takes about 20 kB.
      parameters: *headers
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/SaleBatch"}
      responses: *responses

components:
  securitySchemes:
    signature:
      type: apiKey
      in: header
      name: webhook-signature
      description: |
        A [Standard Webhooks](https://www.standardwebhooks.com) signature: `v1,` and the base64 HMAC-SHA256, with the
        secret's bytes, of `webhook-id`, `webhook-timestamp` and the raw body, joined by dots. During a rotation there is
        one signature per secret, separated by spaces.
    basic: {type: http, scheme: basic, description: Sent if the address has a user name.}
    bearer: {type: http, scheme: bearer, description: Sent if the address has a `token_file`.}

  parameters:
    WebhookId:
      name: webhook-id
      in: header
      required: true
      description: Identifies the batch's bytes. Do not deduplicate by it, since the same events may arrive in another batch.
      schema: {type: string, pattern: "^[0-9a-f]{32}$"}
    WebhookTimestamp:
      name: webhook-timestamp
      in: header
      required: true
      description: The time of signing, in Unix seconds.
      schema: {type: integer}
    IdempotencyKey:
      name: idempotency-key
      in: header
      required: true
      description: "`webhook-id` in double quotes."
      schema: {type: string, pattern: '^"[0-9a-f]{32}"$'}

  headers:
    RetryAfter:
      description: Seconds or an HTTP date. With any status other than 2xx, the device sends nothing for that long, up to 15 minutes.
      schema: {type: string}

  responses:
    TryLater:
      description: The device retries after 1 second, doubling up to 5 minutes. It does the same if it cannot connect.
      headers:
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
    Failed:
      description: |
        The device retries as for 429, also after a dropped connection. From the fourth failure without `Retry-After`,
        it looks for an event that causes them, which becomes a dead letter.
      headers:
        Retry-After: {$ref: "#/components/headers/RetryAfter"}

  schemas:
    TapBatch:
      type: object
      required: [version, venue, currency, decimals, events]
      properties:
        version: &version {type: integer, const: 1}
        venue: &venue {type: string, description: "The venue's name, which may change and need not be unique."}
        currency: &currency {type: string, pattern: "^[A-Z]{3}$", description: The ISO 4217 code.}
        decimals: &decimals {type: integer, minimum: 0, description: "Amounts are in minor units: 650 with 2 decimals is 6.50."}
        cut: &cut {type: integer, description: Makes a retry's bytes differ from the original's. Ignore it.}
        events:
          type: array
          maxItems: 1000
          items: {$ref: "#/components/schemas/Tap"}

    SaleBatch:
      type: object
      required: [version, venue, currency, decimals, events, sales]
      properties:
        version: *version
        venue: *venue
        currency: *currency
        decimals: *decimals
        cut: *cut
        events: {type: array, maxItems: 0, items: {}}
        sales:
          type: array
          minItems: 1
          maxItems: 1000
          items: {$ref: "#/components/schemas/Sale"}

    Tap:
      type: object
      description: |
        A tap's full current amount, not a delta. It is sent again with a higher revision when new evidence arrives, such
        as an abort or a revocation.
      required: [id, tap, revision, type, account, against, amount, bar, time, wristband, log, seq, entry]
      properties:
        id: {type: string, description: "`tap.revision`, for receivers that keep every event."}
        tap: {$ref: "#/components/schemas/Id"}
        revision: {type: integer, minimum: 0, description: The version of this tap; the highest wins.}
        venue_id: {$ref: "#/components/schemas/VenueId"}
        type:
          type: string
          x-extensible-enum: [issue, top_up, sale, void, refund, payout, reissue, borne, loss, bank_payout, adjustment]
          description: |
            `borne` is the venue's reimbursement of a clone's purchases, by a till or a manager. `loss` is a wristband's
            overdraft. `bank_payout` and `adjustment` go only to addresses with the prefix `accounts+`.
        account:
          type: string
          x-extensible-enum: [sales, cash, moved, borne, loss, bank, donations, paid_by_hand, expired, traders, suspense]
          description: |
            `cash` has top-ups and payouts, whether in cash or by bank card. `moved` is between two wristbands, and sums
            to 0.
        against:
          type: string
          x-extensible-enum: [card, suspense]
          description: |
            The other side of the posting: `card` is the wristband; with `suspense` the bar is paid, but no guest is
            charged.
        amount:
          type: integer
          description: Negative for `void`, `refund`, `payout`, `bank_payout`, and `reissue` on the replaced wristband; 0 for an invalid tap. A `reissue` is revised when more or less money follows the guest.
        bar: {type: string, description: "The name of the signing device; empty for a `loss`. For an `adjustment`, its bar, till or trader, if any."}
        time: {$ref: "#/components/schemas/Time"}
        wristband: {type: string, pattern: "^([0-9a-f]{16})?$", description: The wristband's id. A reissue gives the guest a new one. Only an `adjustment` can have none.}
        log: {type: string, pattern: "^[0-9a-f]+$", description: The id of the device's log that has the entry.}
        seq: {type: integer, minimum: 0, description: The entry's position in that log.}
        about: {$ref: "#/components/schemas/Id", description: "For a `void`, the `tap` of the voided sale."}
        reason:
          type: string
          x-extensible-enum: [aborted, revoked, contested, repeated, unfounded, cancelled, returned, in_doubt, lapsed]
          description: |
            Present if the tap is not posted as signed. `contested`: its log forked. `repeated`: a duplicate.
            `unfounded`: a void without a sale, or a reimbursement that pays nothing. `cancelled`, `returned` and
            `in_doubt` are states of a bank payout. `lapsed`: an adjustment that is not in effect.
        entry: {type: string, contentEncoding: base64, description: "The signed entry, for audits (spec/entry.md)."}

    Sale:
      type: object
      description: |
        One sale or refund, however it was paid. Amounts are negative if money goes back to the guest. A `name`,
        `cashier_name` or `tap` is null until the device has the price list, staff list or tap. The sale is then sent
        again with a higher revision.
      required:
        [id, sale, revision, bar, register, receipt, receipt_id, time, cashier, cashier_name, about, total, rounding,
         lines, discounts, payments]
      properties:
        id: {type: string, description: "`sale.revision`. The same id always has the same content."}
        sale: {$ref: "#/components/schemas/Id"}
        revision: {type: integer, minimum: 0, maximum: 9007199254740991, description: Not consecutive; the highest wins.}
        venue_id: {$ref: "#/components/schemas/VenueId"}
        bar: {type: string, description: The device's name.}
        register: {type: string, pattern: "^[0-9]+$", description: The serial number of the device's certificate.}
        receipt: {type: integer, description: The register's consecutive receipt number.}
        receipt_id: {type: string, description: The number as printed. A replacement register with the same name prints `2-17`.}
        time: {$ref: "#/components/schemas/Time"}
        cashier:
          type: integer
          description: The number in the staff list, or 0 if nobody signed in. A refund has the cashier who made it.
        cashier_name: {type: [string, "null"], description: The cashier's newest name.}
        about: {type: [string, "null"], description: "For a refund, the `sale` that it refunds in full or in part."}
        total: {type: integer, description: "The sum of the lines' `gross`, and of the payments."}
        rounding: {type: integer, description: "The cash that the drawer gained by rounding, in addition to `total`."}
        lines: {type: array, items: {$ref: "#/components/schemas/Line"}}
        discounts: {type: array, items: {$ref: "#/components/schemas/Discount"}}
        payments: {type: array, items: {$ref: "#/components/schemas/Payment"}}
      examples:
        - id: 7c02e1a9b3d84f6a90c15e27d4b8f301.3781904
          sale: 7c02e1a9b3d84f6a90c15e27d4b8f301
          revision: 3781904
          venue_id: 9d4e0b7a61c2f8354e9a07d1b6c3f2805a1e7c94d03b68f2a5c1e8790b4d6f23
          bar: Bar A
          register: "317052961843"
          receipt: 17
          receipt_id: "17"
          time: "2027-07-03T21:14:09.512Z"
          cashier: 3
          cashier_name: Ana
          about: null
          total: 900
          rounding: 0
          lines:
            - {kind: goods, product: 1, name: Beer, vat_rate: 2000, quantity: 2, method: wristband, gross: 600, net: 500}
            - {kind: goods, product: 1, name: Beer, vat_rate: 2000, quantity: 0, method: cash, gross: 300, net: 250}
          discounts:
            - {product: 1, name: Beer, vat_rate: 2000, quantity: 2, amount: 100, reason: staff}
          payments:
            - {method: wristband, amount: 600, tap: 4b1f8c30d97e4a52b6013fa8c5e2d794}
            - {method: cash, amount: 300, tap: null}

    Line:
      type: object
      description: A receipt line appears once for each method that paid for it, with its `quantity` on the first.
      required: [kind, product, name, vat_rate, quantity, method, gross, net]
      properties:
        kind: {type: string, x-extensible-enum: [goods, refund, deposit_charged, deposit_returned, tip]}
        product: &product {type: integer, description: The number in the price list; 0 for a typed amount.}
        name: &name {type: [string, "null"]}
        vat_rate: &vat_rate {type: [integer, "null"], description: In hundredths of a percent.}
        quantity: &quantity {type: integer}
        method: {$ref: "#/components/schemas/Method"}
        gross: {type: integer}
        net: {type: integer, description: Equal to `gross` if `vat_rate` is null.}

    Discount:
      type: object
      description: An amount that is already deducted from the lines.
      required: [product, name, vat_rate, quantity, amount, reason]
      properties:
        product: *product
        name: *name
        vat_rate: *vat_rate
        quantity: *quantity
        amount: {type: integer}
        reason: {type: [string, "null"], x-extensible-enum: [staff, gift, artist, spilled, null]}

    Payment:
      type: object
      description: Voucher numbers and card references are never sent.
      required: [method, amount, tap]
      properties:
        method: {$ref: "#/components/schemas/Method"}
        amount: {type: integer}
        tap: {type: [string, "null"], description: "For a wristband payment, the `tap` of its tap event."}

    Method:
      type: string
      x-extensible-enum: [wristband, card, cash, voucher, given]
      description: "`card` is a bank card, and `given` is free of charge."
    Id:
      type: string
      pattern: "^[0-9a-f]{32}$"
      description: A permanent id, which is the same from every device and differs between venues.
    VenueId:
      type: string
      pattern: "^[0-9a-f]{64}$"
      description: |
        The venue's permanent id. Its first 16 digits are the venue fingerprint that `tapmesh doctor` shows. Only devices
        with an earlier version omit it.
    Time:
      type: string
      format: date-time
      description: UTC by the signing device's clock, which may be wrong. Do not use it for ordering.
