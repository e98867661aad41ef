"""The ISO 4217 currency list, used to catch typing errors when an event is created.

A stored venue configuration may have any three capital letters, so that older events still open.
"""

from collections.abc import Mapping
from typing import Final

from mesh.payments.formats.currency import CURRENCY_SYMBOLS, BadAmount, Currency, currency_of

NUMBERS: Final[Mapping[str, str]] = {
    item[:3]: item[3:]
    for item in """
    AED784 AFN971 ALL008 AMD051 ANG532 AOA973 ARS032 AUD036 AWG533 AZN944 BAM977 BBD052 BDT050 BGN975 BHD048 BIF108
    BMD060 BND096 BOB068 BRL986 BSD044 BTN064 BWP072 BYN933 BZD084 CAD124 CDF976 CHF756 CLP152 CNY156 COP170 CRC188
    CUP192 CVE132 CZK203 DJF262 DKK208 DOP214 DZD012 EGP818 ERN232 ETB230 EUR978 FJD242 FKP238 GBP826 GEL981 GHS936
    GIP292 GMD270 GNF324 GTQ320 GYD328 HKD344 HNL340 HTG332 HUF348 IDR360 ILS376 INR356 IQD368 IRR364 ISK352 JMD388
    JOD400 JPY392 KES404 KGS417 KHR116 KMF174 KPW408 KRW410 KWD414 KYD136 KZT398 LAK418 LBP422 LKR144 LRD430 LSL426
    LYD434 MAD504 MDL498 MGA969 MKD807 MMK104 MNT496 MOP446 MRU929 MUR480 MVR462 MWK454 MXN484 MYR458 MZN943 NAD516
    NGN566 NIO558 NOK578 NPR524 NZD554 OMR512 PAB590 PEN604 PGK598 PHP608 PKR586 PLN985 PYG600 QAR634 RON946 RSD941
    RUB643 RWF646 SAR682 SBD090 SCR690 SDG938 SEK752 SGD702 SHP654 SLE925 SOS706 SRD968 SSP728 STN930 SVC222 SYP760
    SZL748 THB764 TJS972 TMT934 TND788 TOP776 TRY949 TTD780 TWD901 TZS834 UAH980 UGX800 USD840 UYU858 UZS860 VED926
    VES928 VND704 VUV548 WST882 XAF950 XCD951 XCG532 XOF952 XPF953 YER886 ZAR710 ZMW967 ZWG924
    """.split()
}
"""Alphabetic code -> numeric code, which bank card terminals use. ISO 4217 list one from Debian's `iso-codes` 4.15,
without metals, funds, test codes and the withdrawn HRK, SLL, CUC and ZWL, and with the newer XCG and ZWG.
"""
CODES: Final = frozenset(NUMBERS)


_SUGGESTION_SCORE_MIN: Final = 4
"""The score of two letters in the right position."""


def known_currency(text: str) -> Currency:
    """Look up a currency by its code in any letter case or its symbol, or raise :class:`BadAmount` with a suggestion.

    >>> known_currency("eur"), known_currency("£").code
    (Currency(code='EUR', exponent=2), 'GBP')
    """
    code = text.strip().upper()
    if code in CODES:
        return currency_of(code)
    codes = [known for known, symbols in CURRENCY_SYMBOLS.items() if text.strip().lower() in symbols]
    if len(codes) == 1:
        return currency_of(codes[0])
    if codes:
        raise BadAmount(f"several currencies use {text!r}; nothing was done. Enter a code, such as {', '.join(codes)}")
    nearest = max(sorted(CODES), key=lambda known: _similarity(code, known))
    hint = f" Did you mean {nearest}?" if _similarity(code, nearest) >= _SUGGESTION_SCORE_MIN else ""
    raise BadAmount(f"unknown currency {text!r}; nothing was done.{hint} Use an ISO 4217 code, for example EUR")


def _similarity(code: str, known: str) -> int:
    """Score the letters that match by position, with bonuses for the first letter and for anagrams."""
    if len(code) != len(known):
        return 0
    in_place = sum(2 for letter, other in zip(code, known, strict=True) if letter == other)
    return in_place + (code[0] == known[0]) + 4 * (sorted(code) == sorted(known))
