"""Drives Shoal, with a thread for each job.

A job that may be cancelled runs in the main thread, where a signal handler can raise TimeoutError,
as job queues do.
"""

import queue
import signal
import sys
import threading

import orders

import shoal

clients, decisions, endings = {}, {}, {}
clients_lock = threading.Lock()
job_timeout = TimeoutError("the job has timed out")
main_jobs = queue.SimpleQueue()


def hold_slot(client, order):
    def work():
        orders.report(order, "holding")
        if endings[order["job"]].get() == "fail":
            raise orders.WorkFailed

    def generator():
        yield work()

    slot = client.slot(**order["args"])
    if order.get("around") == "generator":
        list(slot(generator)())
    elif order.get("around") == "function":
        slot(work)()
    else:
        with slot:
            work()


def run(order):
    try:
        with clients_lock:
            if order["client"] not in clients:
                clients[order["client"]] = shoal.Shoal(**order["options"])
        client = clients[order["client"]]
        orders.stall(order)
        if order["op"] == "slot":
            result = hold_slot(client, order)
        else:
            result = decisions[order["job"]] = orders.begin(client, order, decisions)
    except Exception as error:
        if error is job_timeout:
            orders.report(order, "cancelled")
        else:
            orders.report_error(order, error)
    else:
        orders.report_result(order, result)


def read_orders():
    for order in map(orders.parse, sys.stdin):
        if order["op"] in ("end", "fail"):
            endings[order["of"]].put(order["op"])
        elif order["op"] == "cancel":
            signal.pthread_kill(threading.main_thread().ident, signal.SIGALRM)
        else:
            endings[order["job"]] = queue.SimpleQueue()
            if order.get("cancellable"):
                main_jobs.put(order)
            else:
                threading.Thread(target=run, args=(order,)).start()
    main_jobs.put(None)


def time_out(*_):
    raise job_timeout


signal.signal(signal.SIGALRM, time_out)
threading.Thread(target=read_orders).start()
for main_job in iter(main_jobs.get, None):
    run(main_job)
