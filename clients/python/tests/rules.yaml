rules:
  quota: 1000/day fixed
  monthly: quota = 1000/month calendar
  one: 1 concurrent
  four: 4 concurrent
  paced: 19/second burst 1
  slow: 3/hour burst 1
  queue: 1/hour leaky burst 5
  plan: 100/minute; monthly = 2/month
