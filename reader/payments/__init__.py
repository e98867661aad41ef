"""Payment methods at the checkout, one module each, and split-payment and refund rules. Start with `handler`."""
