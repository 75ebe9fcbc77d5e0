# A route for Envoy that reports a cost after the response, through the route's own rate_limits.
# Prefer the route in docs/envoy.md#a-cost-that-the-response-tells if you have the choice.
#
# In a route's own rate_limits, a descriptor can't have a hits_addend, so put the cost into the filter state
# envoy.ratelimit.hits_addend. Envoy sends that state as the cost of the whole request. So set it only in a
# filter behind the rate limit filter, or the check before the request would be charged that cost too.
#
# The mark "afterwards" is essential. Without it, a cost above the remaining tokens would be denied,
# and the work would be free. With it, a request costs one token plus the filter state, and a refused
# request costs nothing.
routes:
  - match: {prefix: /}
    route:
      cluster: app
      rate_limits:
        - actions: [{remote_address: {}}]
        - actions: [{request_headers: {header_name: x-tenant, descriptor_key: tenant}}]
        - actions:
            - request_headers: {header_name: x-tenant, descriptor_key: tenant}
            - generic_key: {descriptor_key: shoal_cost, descriptor_value: afterwards}
          apply_on_stream_done: true
