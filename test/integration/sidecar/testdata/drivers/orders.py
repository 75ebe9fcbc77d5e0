"""What the drivers of Shoal and AsyncShoal share. driver_test.go describes orders and outcomes."""

import json
import os
import sys
import time
import uuid
from datetime import datetime

import shoal

STAND_INS = {"<missing>": None, "<NaN>": float("nan")}


class WorkFailed(Exception):
    """The work inside a slot has failed."""


def parse(line):
    def replace(value):
        if not isinstance(value, str):
            return value
        if value.startswith("<UUID>"):
            return uuid.UUID(value.removeprefix("<UUID>"))
        return STAND_INS.get(value, value)

    return json.loads(line, object_hook=lambda fields: {k: replace(v) for k, v in fields.items()})


def report(order, kind, **fields):
    line = json.dumps({"job": order["job"], "kind": kind, **fields}) + "\n"
    os.write(sys.stdout.fileno(), line.encode())  # in one piece, beside other threads


def report_result(order, result):
    if hasattr(result, "settle"):
        report(order, "ok", answer=result.answer, headers=dict(result.headers))
    elif isinstance(result, shoal.Quota):
        report(order, "ok", answer={**vars(result), "end": result.end.isoformat()})
    else:
        report(order, "ok", answer=result)


def report_error(order, error):
    fields = {"message": str(error)}
    kind = type(error).__name__
    if isinstance(error, shoal.Denied):
        fields |= {"retryAfter": error.retry_after, "headers": dict(error.headers)}
    if isinstance(error, shoal.ShoalError):
        fields["status"] = error.http_status
        kind = "Unreachable" if kind == "Unreachable" else "ShoalError"
    report(order, kind, **fields)


def stall(order):
    if "stallUntil" in order:
        report(order, "stalled")
        while not os.path.exists(order["stallUntil"]):
            time.sleep(0.01)


def begin(client, order, decisions):
    """Call the method that an order names. That of an AsyncShoal returns an awaitable."""
    args = order["args"]
    match order["op"]:
        case "take":
            return client.take_all(args) if isinstance(args, list) else client.take(**args)
        case "wait":
            return client.wait_for_turn(**args)
        case "block":
            return client.block(**args)
        case "quota":
            return client.quota(**args)
        case "importQuota":
            return client.import_quota(as_of=datetime.fromisoformat(args.pop("asOf")), **args)
        case "call":
            return client.call(args["path"], args["body"])
        case "settle":
            return decisions[order["of"]].settle(args["cost"])
        case "retryAfter":
            return {"seconds": shoal.retry_after(args["header"])}
    raise LookupError(order["op"])
