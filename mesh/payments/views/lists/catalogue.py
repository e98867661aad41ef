"""The view of all published price lists. Old lists stay available, because each sale names the list that priced it."""

from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.views.lists.published import PublishedView

CatalogueView = PublishedView[Catalogue]


def product_name(lists: CatalogueView, number: int) -> str:
    """Return a product's name from the current list or, if it is discontinued, from an older one."""
    versions = (catalogue.product(number) for catalogue in lists.known())
    return next((product.name for product in versions if product is not None), f"product {number}")
