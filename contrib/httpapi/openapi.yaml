openapi: 3.0.3
info:
  title: Shoal
  version: "1"
  description: >-
    Rate limits that are shared by all replicas of a Shoal cluster. Rules come only from the server.
    Bodies have at most 8 KiB. Times are in seconds. Answers may gain fields.
security:
  - token: []
  - bearer: []
paths:
  /take:
    post:
      operationId: take
      summary: Charge a key if it has the tokens
      description: Every answer but 200 means that the request must not be served.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [rule]
              properties:
                rule: {$ref: "#/components/schemas/Rule"}
                key: {$ref: "#/components/schemas/Key"}
                address: {$ref: "#/components/schemas/Address"}
                cost: {type: integer, format: int64, minimum: 0, maximum: 9007199254740991, default: 1}
      responses:
        "200": {$ref: "#/components/responses/Decision"}
        "429": {$ref: "#/components/responses/Decision"}
        "503":
          description: The failure policy has denied the request, or there is no decision.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Decision"}
            application/problem+json:
              schema: {$ref: "#/components/schemas/Problem"}
        default: {$ref: "#/components/responses/Problem"}
  /charge:
    post:
      operationId: charge
      summary: Charge a cost that has already arisen
      description: >-
        The whole cost is charged, so the key may have a debt afterwards. A repeated call charges again.
        A rule with a log can't have a debt, and gives 422.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [rule, cost]
              properties:
                rule: {$ref: "#/components/schemas/Rule"}
                key: {$ref: "#/components/schemas/Key"}
                address: {$ref: "#/components/schemas/Address"}
                cost: {type: integer, format: int64, minimum: 0, maximum: 9007199254740991}
      responses:
        "200": {$ref: "#/components/responses/Decision"}
        default: {$ref: "#/components/responses/Problem"}
  /usage:
    post:
      operationId: usage
      summary: The state of a key under each limit of a rule
      description: Changes nothing. It is a POST because proxies log URLs, and a key can be secret.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [rule]
              properties:
                rule: {$ref: "#/components/schemas/Rule"}
                key: {$ref: "#/components/schemas/Key"}
                address: {$ref: "#/components/schemas/Address"}
      responses:
        "200":
          description: The usage.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Usage"}
        default: {$ref: "#/components/responses/Problem"}
  /auth/{rule}:
    get:
      operationId: authByAddress
      summary: Forward authentication for a proxy, by the last address in X-Forwarded-For
      description: Takes one token. Works with any method, and ignores the query and the body.
      parameters:
        - {name: rule, in: path, required: true, schema: {$ref: "#/components/schemas/Rule"}}
        - {name: X-Forwarded-For, in: header, required: true, schema: {type: string}}
      responses:
        "204": {description: The request may pass.}
        default: {$ref: "#/components/responses/Problem"}
  /auth/{rule}/header/{name}:
    get:
      operationId: authByHeader
      summary: Forward authentication for a proxy, by the value of a header
      parameters:
        - {name: rule, in: path, required: true, schema: {$ref: "#/components/schemas/Rule"}}
        - {name: name, in: path, required: true, schema: {type: string, pattern: "^[A-Za-z0-9_-]+$"}}
      responses:
        "204": {description: The request may pass.}
        default: {$ref: "#/components/responses/Problem"}
components:
  securitySchemes:
    token: {type: apiKey, in: header, name: Shoal-Token}
    bearer: {type: http, scheme: bearer}
  responses:
    Decision:
      description: The decision. /take also sends RateLimit, RateLimit-Policy, and Retry-After if a wait helps.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Decision"}
    Problem:
      description: >-
        400: invalid input. 401: a missing or wrong token. 403: there is no token, and a web page could have sent
        the request. 404: an unknown rule. 413: the body is too large.
        415: the body isn't application/json. 422: the rule can't work this way. 429: over the limit, with
        Retry-After if a wait helps. 503: no decision.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
  schemas:
    Rule: {type: string, minLength: 1, description: The name of a rule of the server.}
    Key: {type: string, minLength: 1, maxLength: 1024, description: "Whose requests count together, in at most 1024 bytes. Give either key or address."}
    Address: {type: string, description: "A client's IP address. The key is the address, or the /64 of an IPv6 address."}
    Decision:
      type: object
      required: [allowed, reason, limit, retry_after, delay, degraded]
      properties:
        allowed: {type: boolean}
        reason:
          type: string
          enum: [none, limit, penalty, block, shared bucket, failure policy]
          description: Why the request is denied. In the mode shadow, why it would be.
        limit: {type: string, description: "The limit that has denied the request, or is nearest to a denial."}
        remaining: {type: integer, format: int64, description: "The tokens left under that limit. Missing if the replica admitted the request by the rule's slack, without asking."}
        retry_after: {type: number, nullable: true, description: "The time until the same request can pass: 0 if allowed, null if no wait helps."}
        reset_after: {type: number, description: The time until that limit has all its tokens again. Missing if remaining is.}
        delay: {type: number, description: "Under a leaky bucket, wait for so long before serving the request. Otherwise 0."}
        degraded: {type: boolean, description: Decided without the owner of the key.}
    Usage:
      type: object
      required: [limits, penalties, blocked_for, shared, degraded]
      properties:
        limits: {type: array, items: {$ref: "#/components/schemas/LimitUsage"}}
        penalties: {type: array, items: {$ref: "#/components/schemas/LimitUsage"}}
        blocked_for: {type: number, description: "The time until a block of the key ends, or 0."}
        shared: {type: boolean, description: "The memory is full, so the numbers are those of a bucket that several keys share."}
        degraded: {type: boolean, description: "The numbers come from a copy, and may lack the latest charges."}
    LimitUsage:
      type: object
      required: [limit, capacity, used, remaining, debt, reset_after]
      properties:
        limit: {type: string}
        capacity: {type: integer, format: int64}
        used: {type: integer, format: int64, description: Includes the debt.}
        remaining: {type: integer, format: int64}
        debt: {type: integer, format: int64}
        reset_after: {type: number}
    Problem:
      type: object
      required: [title, status, detail]
      properties:
        title: {type: string}
        status: {type: integer}
        detail: {type: string}
        field: {type: string, description: The field or header that is wrong.}
