"""Drives AsyncShoal, with a task for each job."""

import asyncio
import inspect
import sys

import orders

import shoal

clients, decisions, endings, tasks = {}, {}, {}, {}


async def hold_slot(client, order):
    async def work():
        orders.report(order, "holding")
        if await endings[order["job"]] == "fail":
            raise orders.WorkFailed

    async def generator():
        yield await work()

    slot = client.slot(**order["args"])
    if order.get("around") == "generator":
        async for _ in slot(generator)():
            pass
    elif order.get("around") == "function":
        await slot(work)()
    else:
        async with slot:
            await work()


async def run(order):
    try:
        if order["client"] not in clients:
            clients[order["client"]] = shoal.AsyncShoal(**order["options"])
        client = clients[order["client"]]
        orders.stall(order)
        if order["op"] == "slot":
            result = await hold_slot(client, order)
        else:
            result = orders.begin(client, order, decisions)
            if inspect.isawaitable(result):
                result = decisions[order["job"]] = await result
    except asyncio.CancelledError:
        orders.report(order, "cancelled")
    except Exception as error:
        orders.report_error(order, error)
    else:
        orders.report_result(order, result)


async def main():
    loop, lines = asyncio.get_running_loop(), asyncio.StreamReader(limit=1 << 24)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with asyncio.TaskGroup() as group:
        async for line in lines:
            order = orders.parse(line)
            if order["op"] in ("end", "fail"):
                endings[order["of"]].set_result(order["op"])
            elif order["op"] == "cancel":
                tasks[order["of"]].cancel()
            else:
                endings[order["job"]] = loop.create_future()
                tasks[order["job"]] = group.create_task(run(order))


asyncio.run(main())
