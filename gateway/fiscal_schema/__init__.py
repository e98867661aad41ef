"""Field constraints of SIGN FR requests, shared by the fiscal client, the mock server and the tests.

`requests.json` is a JSON Schema with one named definition per request body (`record_request`,
`system_update_request`), per `content` (`record`, `taxpayer`), per set of headers or query parameters, and per field
format (`siren`, `address`). It omits other countries, invoices and product identifiers, so it rejects some requests
that the API accepts.
"""

from gateway.fiscal_schema.validation import first_violation

__all__ = ["first_violation"]
