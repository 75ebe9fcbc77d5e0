const { Denied, Shoal } = require("shoal-ratelimit");
const { FakeShoal } = require("shoal-ratelimit/testing");

jest.useFakeTimers(); // they must not stop the client

test("the client", async () => {
  const shoal = new Shoal();
  await shoal.take({ rule: "api", key: "jest", cost: 100 });
  await expect(shoal.take({ rule: "api", key: "jest" })).rejects.toBeInstanceOf(Denied);
  await expect(shoal.withSlot({ rule: "exports", key: "jest" }, () => 1)).resolves.toBe(1);
}, 60_000);

test("the fake", async () => {
  const shoal = new FakeShoal();
  shoal.deny("api");
  await expect(shoal.take({ rule: "api", key: "jest" })).rejects.toBeInstanceOf(Denied);
  expect(shoal.calls).toStrictEqual([{ path: "/take", rule: "api", key: "jest" }]);
});
