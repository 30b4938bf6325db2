import assert from "node:assert/strict";
import { test } from "node:test";
import { apiAccessWarning } from "./port-warning.js";

test("only a port that other machines can reach is a reason to warn of missing certificates", () => {
  for (const address of ["0.0.0.0:7501", "[::]:7501", "db1:7501"]) {
    assert.match(apiAccessWarning(address, undefined) ?? "", /no certificates/, address);
  }
  for (const address of ["127.0.0.1:7501", "[::1]:7501", "localhost:7501", "unix:/data/run/master.sock", "unix:/a:1"]) {
    assert.equal(apiAccessWarning(address, undefined), undefined, address);
  }
});
