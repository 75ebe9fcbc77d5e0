# The rules of the sidecar for these tests.
rules:
  api: 3/day fixed
  rows: 100/day fixed
  plan: rate = 1000/second; monthly = 1/month
  quota: 1000/month calendar
  queue: 1/hour leaky burst 5
  hourly: 2/hour burst 1
  one: 1 concurrent
  many: 50 concurrent
