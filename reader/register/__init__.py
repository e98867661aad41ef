"""Cash register functions around taps: drawer, receipts, refunds, reissues and deadlines. Start with `commands`."""
