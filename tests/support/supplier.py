"""What a supplier of wristbands prints and lists."""


def random_code(rng, length=10):
    return "".join(rng.choices("23456789ABCDEFGHJKMNPQRSTVWXYZ", k=length))


def random_uid(rng):
    return b"\x04" + rng.randbytes(6)


def supplier_list(codes):
    """Return a CSV file of these codes by UID, with the bytes reversed as many desktop readers show them."""
    rows = (f"{number};{uid[::-1].hex(':').upper()};{code}" for number, (uid, code) in enumerate(codes.items(), 1))
    return "\r\n".join(["No.;Chip UID;Printed code", *rows]).encode()
