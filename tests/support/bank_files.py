"""The ISO 20022 schema for credit transfers, as the sepaxml package ships it."""

from functools import cache
from importlib.metadata import distribution

import xmlschema


@cache
def pain001_schema():
    return xmlschema.XMLSchema(str(distribution("sepaxml").locate_file("sepaxml/schemas/pain.001.001.09.xsd")))
