"""Each line of the input starts a job."""

import os
import sys
import threading

import requests

from shoal import Shoal, retry_after

shoal = Shoal()


def export(customer):
    with shoal.slot(rule="exports", key=customer, wait=600):
        requests.get(f"{os.environ['WORK_URL']}/{customer}?pid={os.getpid()}")


def call_provider(account, url):
    for _ in range(5):
        with shoal.slot(rule="provider calls", key=account, wait=600):
            shoal.wait_for_turn(rule="provider", key=account, wait=600)
            response = requests.get(url, timeout=20)
            if response.status_code != 429:
                return
            pause = retry_after(response.headers.get("Retry-After"))
            shoal.block(rule="provider", key=account, seconds=pause)
    raise RuntimeError("the provider keeps refusing")


def crash(failure):
    sys.excepthook(failure.exc_type, failure.exc_value, failure.exc_traceback)
    os._exit(1)


threading.excepthook = crash
print("started", flush=True)
for line in sys.stdin:
    kind, *arguments = line.split()
    threading.Thread(target=export if kind == "export" else call_provider, args=arguments).start()
