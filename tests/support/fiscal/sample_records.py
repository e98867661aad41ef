"""Fixed requests to the fiscal API, with their signature and hashes."""

import json
from copy import deepcopy
from typing import Final

from gateway.fiscal.replay_hash import HashVariant

# The worked example of the published rules: a buffer of three records in canonical form, and its hashes by variant.
SYSTEM: Final = "019b3a00-0000-7000-8000-000000000001"
ANCHOR: Final = "019b3a10-0000-7000-8000-00000000000a"
SIGNATURE: Final = "kFmmvuE3ka-JomjkopFv7zFUlcviqfpx5wY4-O_7lgnCSdjQNmnjxEtjVwtYhLVG"
SENT: Final = (
    (
        '{"operation":{"content":{"operation":{"type":"TRANSACTION"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"},'
        '"record":{"id":"019b3a10-0000-7000-8000-00000000000a"},"recorded_at":"2026-07-04T21:10:05+02:00",'
        '"seed":"kFmmvuE3ka-JomjkopFv7zFUlcviqfpx5wY4-O_7lgnCSdjQNmnjxEtjVwtYhLVG","type":"REPLAY"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"}'
    ),
    (
        '{"operation":{"content":{"operation":{"breakdown":[{"amount":"2.17","code":"STANDARD","exclusive":"10.83",'
        '"inclusive":"13.00","percentage":"20","type":"VAT_RATE"}],"document":{"number":"B07-000412"},'
        '"entries":[{"data":{"text":"Bière 50 cl","type":"ITEM","unit":{"price":{"exclusive":"5.42",'
        '"inclusive":"6.50"},"quantity":"2"},"value":{"base":"10.83"},"vat":{"amount":"2.17","code":"STANDARD",'
        '"exclusive":"10.83","inclusive":"13.00","percentage":"20","type":"VAT_RATE"}},"details":{"concept":"GOOD",'
        '"number":"1","purpose":"STANDARD"},"type":"SALE"}],"payments":[{"details":{"amount":"13.00",'
        '"currency":"EUR"},"name":"Cashless","type":"OTHER"}],"totals":{"vat":{"amount":"2.17","exclusive":"10.83",'
        '"inclusive":"13.00"}},"type":"RECEIPT"},"record":{"id":"019b3a10-0000-7000-8000-00000000000a",'
        '"offset":"0"},"type":"TRANSACTION"},"record":{"id":"019b3a10-0000-7000-8000-00000000000a"},'
        '"recorded_at":"2026-07-04T21:10:21+02:00","seed":"S6tdQnFn+4P32Qjsv/B0MUXDYmMtfde0NYBWVtwhnlM=",'
        '"type":"REPLAY"},"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"}'
    ),
    (
        '{"operation":{"content":{"operation":{"type":"TRANSACTION"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"},'
        '"record":{"id":"019b3a10-0000-7000-8000-00000000000a"},"recorded_at":"2026-07-04T21:11:02+02:00",'
        '"seed":"YBL1J3z+skJ5/P4dk/zad2udxIze1jeG+48YBWetqDg=","type":"REPLAY"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"}'
    ),
)
HASHES: Final = {
    HashVariant.WHOLE_CONTENT: (
        "S6tdQnFn+4P32Qjsv/B0MUXDYmMtfde0NYBWVtwhnlM=",
        "YBL1J3z+skJ5/P4dk/zad2udxIze1jeG+48YBWetqDg=",
        "OINTd6e9ZtFp1ESG6WbKayA4pvMDygrv9e67+HAExE8=",
    ),
    HashVariant.OPERATION: (
        "JgS54r6zQSkk2v9JwG9CWkiLK65oBX1N+I9iaMczmqY=",
        "GaZUaeM5edSauC9PvPKurEHvUEBJbvFRj5g6YIswJvc=",
        "jkowCGcTqPWtBvrIEw+9rrmaCATgm458tV8AjgGuRKc=",
    ),
    HashVariant.SEED_THEN_RECORD: (
        "SLCiZ2+Af7lwFX9BPJl6jnoRh54wsFE08fhVif0EqGI=",
        "ydfcKYBJLsbKei6LDUyKUoOsGUd4dTBiDlt1G+3QSeI=",
        "Yw8pY9QUMIkG2sh5ATiwt8dbKsOxldOugn/MqYB07wM=",
    ),
    HashVariant.RECORD_THEN_SEED: (
        "RKBSpWkT1TGHNhoJXEmL+k0+u3EBYTWE1Pbx3HdwweQ=",
        "nmSFccjo1Y3fjaf60Y1DNFZwFORKSmPoe5RDBOBDO3M=",
        "Z8jqa7JP4FLx2NXDS7O62ZFGSvSxzYDjaZ3nNwO1HgU=",
    ),
    HashVariant.RECORD_ALONE: (
        "jthJeEQtbeUTuwU0I+MItjzeQR6Im2jLcY5el5SfeSM=",
        "7NQKFVPn4zGqPgoVUmNt/3J9g+W63BQbJ7eXtYS91Zg=",
        "jthJeEQtbeUTuwU0I+MItjzeQR6Im2jLcY5el5SfeSM=",
    ),
    HashVariant.BODY_WITHOUT_METADATA: (
        "/zQ8VZPQyLrpSNaa4i9HvAtoyiuDOwpQZEqENv3aWJM=",
        "XQQMG9cAMWmntVLBbJOCdyuEje3VamshEHwcR0OS6tc=",
        "Wr053hc7ZgW3KBhyMuzp4xCD6wmsW8Nq9Hr29IwSHI4=",
    ),
    HashVariant.DECODED_SEED_THEN_RECORD: (
        "wxuMR+VSiUCREtpJZtmE27OfoTyI4NQYppAvMgs4amk=",
        "dXE4r3uRGYBdiOMfAY/mL+6DB1AKA2Tu9/95gDZbhi4=",
        "fjz/vEWznXYJ52ppSyezGGieIYXrsQB/EoD73PsT6Ak=",
    ),
    HashVariant.HMAC: (
        "zsyOQt3VPz7g31gw3k+TpFAN7lWqy15PnzK4lfs6qfk=",
        "GgxS+NbVZ6AJfpCC2ag6y17zmtNskxTmaEN9rBoKubk=",
        "tZN1hVF6OrJZMkx3xMKrYUO6k/34Bh77QPN5Z51FXfE=",
    ),
    HashVariant.RECORD_AND_SEED: (
        "lrDB+/uea6C36SZbkCOIbB0HUs4qqAgBWzljtqzAFzg=",
        "f6M7p2R21HcUFtg7N5YjYW/OtujnAlNkAcxhDypEHxc=",
        "5AZIF3vaExcyfj3GYXS4uKTR29q/Nddq0lZYYk49caI=",
    ),
}
REPLAYED_RECEIPT = json.loads(SENT[1])
RECEIPT = REPLAYED_RECEIPT["operation"]["content"]["operation"]
CREATORS = [{"type": "PERSON", "label": "B07"}]


def with_field(document, path, value):
    """Return a copy with the field at a path like `payments.0.type` set, or removed if `value` is None."""
    parent = document = deepcopy(document)
    *steps, last = (int(step) if step.isdigit() else step for step in path.split("."))
    for step in steps:
        parent = parent[step]
    if value is None:
        del parent[last]
    else:
        parent[last] = value
    return document
