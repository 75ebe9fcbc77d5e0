rules:
  login: 5/second; daily = 2/day fixed; penalty 20/hour; policy deny
  search: 10/second burst 20
