// The application's limit skips failed requests, and the login has a limit of its own.
import { once } from "node:events";
import express from "express";

const by = (rule) => () => ({ rule, key: "guesser" });
const refunds = [];
const refund = (response) =>
// The guide's code.
;
let checked = 0;

const app = express();
app.use(shoal.middleware(by("api")), (request, response, next) => {
  refunds.push(once(response, "finish").then(() => refund(response)));
  next();
});
app.get("/login", shoal.middleware(by("login by user")), (_, response) => {
  checked++;
  response.sendStatus(401);
});

const server = app.listen(0, "127.0.0.1");
await once(server, "listening");
for (let i = 0; i < 20; i++) await fetch(`http://127.0.0.1:${server.address().port}/login`);
await Promise.all(refunds);
const { limits } = await shoal.call("/usage", by("api")());
console.log(`${checked} passwords were checked; api has counted ${limits[0].used}`);
server.close().closeAllConnections();
