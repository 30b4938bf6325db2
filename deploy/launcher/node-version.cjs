/** Checks whether this version of Node can run Drumline. It is loaded first, so use no syntax newer than Node 12. */
"use strict";

/** Returns what is wrong with a version such as 24.11.0; "" if nothing is. */
module.exports = (version) =>
  Number.parseInt(version, 10) >= 26 ? "" : `Node ${version} is not supported, expected 26 or newer`;
