/** Prints each batch of the change feed as a line of JSON. Arguments: the addresses of hosts, and perhaps a cursor. */
import { connect } from "../../nodehost/objects.js";
import { HANG_MS } from "../kit/wait.js";

const [hosts = "", after] = process.argv.slice(2);
const drumline = await connect(hosts, { timeoutMs: HANG_MS });
for await (const batch of drumline.changes({ after })) console.log(JSON.stringify(batch));
