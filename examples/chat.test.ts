import assert from "node:assert/strict";
import { test } from "node:test";
import { TestObjects } from "drumline/objects/testing";
import { Room } from "./chat.js";

test("a reader gets each message, and the room with the newest one is found first", async () => {
  const objects = new TestObjects([Room]);
  await objects.object(Room, "garden").say("anybody here?");
  await objects.advance(1000);
  const lobby = objects.object(Room, "lobby", "alice");
  await lobby.unsay(await lobby.say("a typo"));
  await lobby.say("hello");
  await assert.rejects(objects.object(Room, "lobby", "eve").unsay(2), { code: "not yours" });

  for await (const { key, value } of objects.follow(Room, "lobby", "messages")) {
    assert.deepEqual([key, value.from, value.text], [2, "alice", "hello"]);
    break;
  }
  const rooms: string[] = [];
  for await (const { key, answer } of objects.find(Room, "active", { reverse: true, query: "size" })) {
    rooms.push(`${key}: ${answer}`);
  }
  assert.deepEqual(rooms, ["lobby: 1", "garden: 1"]);
});
