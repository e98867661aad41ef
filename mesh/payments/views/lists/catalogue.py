"""The view of all published price lists. Old lists stay available, because each sale names the list that priced it."""

from collections.abc import Callable, Sequence

from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.views.lists.published import PublishedView

CatalogueView = PublishedView[Catalogue]


def product_name(lists: CatalogueView, number: int) -> str:
    """Return a product's name from the current list or, if it is discontinued, from an older one."""
    versions = (catalogue.product(number) for catalogue in lists.known())
    return next((product.name for product in versions if product is not None), f"product {number}")


def current_product_names(known: Sequence[Catalogue]) -> Callable[[bytes, int], str]:
    """Return a lookup of a product's latest name, by the digest of a list that has it and its number.

    `known` is newest first. Concurrent lists can give one number to different products, so a rename is followed only
    into a list that replaces a single one.
    """
    successors = {prices.replaces[0]: prices for prices in reversed(known) if len(prices.replaces) == 1}
    latest, names = dict[tuple[int, str], str](), dict[tuple[bytes, int], str]()
    for prices in known:
        successor = successors.get(prices.digest)
        for product in prices.products:
            name = names.get((successor.digest, product.number), product.name) if successor else product.name
            names[prices.digest, product.number] = latest.setdefault((product.number, product.name), name)
    return lambda digest, number: names.get((digest, number), "")
