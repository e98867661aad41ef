"""Point-of-sale accounting: daily totals, X and Z reports, sales exports, VAT and vouchers. Start with `day`."""
