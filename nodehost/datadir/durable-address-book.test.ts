/**
 * The address book: it learns addresses, keeps them over restarts, prefers newer starts, and tolerates a damaged file.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../shared/env/env.js";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { SimDisk } from "../testkit/files/sim-disk.js";
import { DurableAddressBook } from "./durable-address-book.js";

const A = "00000000-0000-4000-8000-00000000000a";
const B = "00000000-0000-4000-8000-00000000000b";

async function disk(): Promise<SimDisk> {
  const files = new SimDisk();
  await files.makeDirectory("/d");
  return files;
}

async function opened(files: Files): Promise<DurableAddressBook> {
  const addressBook = new DurableAddressBook(files, "/d", silentLogger);
  await addressBook.open();
  return addressBook;
}

test("an address resolves to itself, a host id to its last known address, or to nothing", async () => {
  const addressBook = await opened(await disk());
  assert.equal(addressBook.resolve("example:7500"), "example:7500");
  assert.equal(addressBook.resolve(A), undefined);
  addressBook.learn(A, "one:1", 1);
  assert.equal(addressBook.resolve(A), "one:1");
});

test("a later incarnation changes the address of a host, and an earlier one does not", async () => {
  const addressBook = await opened(await disk());
  addressBook.learn(A, "one:1", 5);
  addressBook.learn(A, "two:2", 4);
  assert.equal(addressBook.resolve(A), "one:1");
  addressBook.learn(A, "two:2", 5);
  assert.equal(addressBook.resolve(A), "two:2");
  addressBook.learn(A, "three:3", 6);
  assert.equal(addressBook.resolve(A), "three:3");
});

test("learned addresses survive a crash after close has resolved", async () => {
  const files = await disk();
  const addressBook = await opened(files);
  addressBook.learn(A, "one:1", 1);
  addressBook.learn(B, "two:2", 1);
  addressBook.learn(A, "three:3", 2);
  await addressBook.close();
  files.crash(() => 0.9);
  const again = await opened(files);
  assert.equal(again.resolve(A), "three:3");
  assert.equal(again.resolve(B), "two:2");
  again.learn(A, "old:1", 1);
  assert.equal(again.resolve(A), "three:3", "the incarnation is remembered too");
});

test("a change right after a write is written as well", async () => {
  const files = await disk();
  const addressBook = await opened(files);
  addressBook.learn(A, "one:1", 1);
  // Makes another change at every microtask of the first write, and around its end.
  for (let i = 2; i < 60; i++) {
    addressBook.learn(A, `at:${i}`, i);
    await Promise.resolve();
  }
  await addressBook.close();
  assert.equal((await opened(files)).resolve(A), "at:59");
});

test("a failed write loses nothing in memory, and the next change is written", async () => {
  const files = await disk();
  const addressBook = await opened(files);
  files.fault = ({ kind }) => (kind === "write" ? "EIO" : undefined);
  addressBook.learn(A, "one:1", 1);
  await addressBook.close();
  assert.equal(addressBook.resolve(A), "one:1");
  assert.equal((await opened(files)).resolve(A), undefined);
  files.fault = undefined;
  addressBook.learn(B, "two:2", 1);
  await addressBook.close();
  assert.equal((await opened(files)).resolve(A), "one:1");
});

test("sync rejects while the addresses cannot be written, and then repeats the write", async () => {
  const files = await disk();
  const addressBook = await opened(files);
  files.fault = ({ kind }) => (kind === "write" ? "ENOSPC" : undefined);
  addressBook.learn(A, "one:1", 1);
  await assert.rejects(addressBook.sync(), { code: "DL_ERR_DISK_FULL" });
  files.fault = undefined;
  await addressBook.sync();
  assert.equal((await opened(files)).resolve(A), "one:1");
});

test("a damaged file is discarded, and invalid entries are skipped", async () => {
  const files = await disk();
  const write = async (text: string): Promise<void> => {
    await files.remove("/d/addresses.json");
    const handle = await files.open("/d/addresses.json", { create: true });
    await handle.write(Buffer.from(text), 0);
    await handle.close();
  };
  for (const text of ["", "{", "[1]", "null", '"x"']) {
    await write(text);
    assert.equal((await opened(files)).resolve(A), undefined, text);
  }
  const good = { raftAddress: "one:1", incarnation: 1 };
  await write(JSON.stringify({ [A]: good, [B]: { raftAddress: 5, incarnation: 1 }, nobody: good }));
  const addressBook = await opened(files);
  assert.equal(addressBook.resolve(A), "one:1");
  assert.equal(addressBook.resolve(B), undefined);
  assert.ok((await readWholeFile(files, "/d/addresses.json")).length > 0);
});
