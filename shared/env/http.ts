/** Importing `node:http` would also load Node's WebSocket client, which lengthens a start by 4 %. */
export const { createServer, STATUS_CODES } = process.getBuiltinModule("node:http");
