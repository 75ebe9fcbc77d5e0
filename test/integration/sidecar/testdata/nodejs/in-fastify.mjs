// Follows the manual's code for Fastify, and precedes web.mjs.
export async function authenticate(request) {
  request.user = { id: "127.0.0.1" };
}

app.get("/settle", async (_request, reply) => {
  await reply.locals.decisions.address.settle(10);
  return "settled";
});
await app.ready();
export const settledRule = "address";
export const server = app.server.listen(0, "127.0.0.1");
