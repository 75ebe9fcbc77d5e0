rules:
  edge/remote_address: 2/minute
  edge/remote_address=50.0.0.5: 0/minute
  edge/tenant/path: daily = 3/day fixed aligned
  edge/tenant=acme/path=%2Flogin: 1 per 90s
  edge/tenant=acme/method: 7/second
  login: 5/second
