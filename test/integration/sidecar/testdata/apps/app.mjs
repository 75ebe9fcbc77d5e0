import express from "express";
import { Shoal } from "shoal-ratelimit";

const app = express();
const shoal = new Shoal();
const serve = (_request, response) => response.send("OK\n");

const healthCheck = shoal.middleware(() => ({ rule: "health", key: "check", cost: 0 }));
app.get("/health", healthCheck, serve);
app.use(shoal.middleware((request) => ({ rule: "api", address: request.ip })));
app.get("/", serve);

app.listen(process.env.PORT, "127.0.0.1");
