"""The logic of both clients, written once.

It consists of coroutines that await only a Runtime and a Transport. Those of AsyncShoal suspend.
Those of Shoal block instead, so there the coroutines run to their end without an event loop.
"""
