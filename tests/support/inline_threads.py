"""A `ThreadRunner` for tests with a mock clock."""

import trio


async def run_inline(work, *, limiter=None):
    """Run `work` without a thread, so that the clock cannot jump while it runs."""
    await trio.lowlevel.checkpoint()
    return work()
