// Follows the manual's code for Express, and precedes web.mjs.
export function authenticate(request, _response, next) {
  request.user = { id: "127.0.0.1" };
  next();
}

app.get("/settle", async (_request, response) => {
  await response.locals.decisions.address.settle(4);
  await response.locals.decision.settle(10);
  response.send("settled");
});
export const settledRule = "address";
export const server = app.listen(0, "127.0.0.1");
