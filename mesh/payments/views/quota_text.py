"""What the operators of an event are told about a lane that is over its quota."""

from mesh.core.kinds import Lane
from mesh.core.quota import Usage


def quota_problem(usage: Usage) -> str:
    if usage.is_exceeded:
        effect = "Its further sales are refused" if usage.lane is Lane.MONEY else "Further entries there are refused"
        return f"{usage.device.name} is over its quota ({usage.figures()}). {effect}; other devices keep their quotas"
    return (
        f"{usage.device.name} is over its quota of {usage.quota.logs:,} {usage.lane.name.lower()} logs, counting "
        f"empty ones. Further empty logs are refused; logs with entries are still accepted"
    )


def quota_advice(usage: Usage) -> str:
    if usage.is_exceeded:
        return "Stop that device and keep its directory, then run 'tapmesh venue revoke' and enrol a replacement"
    return "Find out why that device keeps restarting, and upgrade it. If it is missing, run 'tapmesh venue revoke'"
