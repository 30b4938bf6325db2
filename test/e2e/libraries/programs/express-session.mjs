/** The recipe of the manual: a page has the user of its session, until the logout. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { open } from "drumline/server";
import express from "express";
import expressSession from "express-session";
import { Counter, pageOf } from "./counter.mjs";
import { eventually, finish, listen } from "./kit.mjs";

const drumline = await open({ objects: [Counter], data: "data", shards: 1, timeoutMs: 60_000 });
const session = expressSession({ secret: "of this test", resave: false, saveUninitialized: false });
const app = express().use(session);
const server = createServer(app);
const pages = drumline.attach(server, {
  path: "/objects",
  types: [Counter],
  authenticate: (request) =>
    new Promise((resolve, reject) => {
      session(request, {}, (error) => (error ? reject(error) : resolve(request.session?.user)));
    }),
});
app.post("/login", (request, response) => {
  request.session.user = "ann";
  response.end();
});
app.post("/logout", (request, response, next) => {
  const { user } = request.session;
  request.session.destroy((error) => (error ? next(error) : pages.recheck(user).then(() => response.end(), next)));
});

const port = await listen(server);
await assert.rejects(pageOf(port, "").object("counter", "a").add(), { code: "DL_ERR_NOT_LOGGED_IN" });
const login = await fetch(`http://127.0.0.1:${port}/login`, { method: "POST" });
const [cookie] = login.headers.get("set-cookie").split(";");
const page = pageOf(port, cookie);
assert.equal(await page.object("counter", "a").caller(), "ann");
await fetch(`http://127.0.0.1:${port}/logout`, { method: "POST", headers: { cookie } });
await eventually(() => page.state === "refused");
await finish(drumline);
