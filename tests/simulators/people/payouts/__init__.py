"""The check that follows people after the event, when offices pay their balances to bank accounts."""
