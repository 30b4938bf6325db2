/** Checks whether this version of Node can run Drumline. It is loaded first, so use no syntax newer than Node 12. */
"use strict";

/** Returns what is wrong with a version such as 18.20.8; "" if nothing is. */
module.exports = (version) => {
  const [major, minor] = version.split(".").map(Number);
  const fits = (major === 20 && minor >= 19) || (major === 22 && minor >= 12) || major > 22;
  return fits ? "" : `Node ${version} is not supported, expected ^20.19.0 or >=22.12.0`;
};
