import assert = require("node:assert/strict");
import client = require("shoal-ratelimit");

import("shoal-ratelimit").then(async (imported) => {
  const denial = new client.Shoal().take({ rule: "api", key: "required", cost: 101 });
  await assert.rejects(denial, imported.Denied);
  assert.equal(imported.Denied, client.Denied);
  console.log("shared");
});
