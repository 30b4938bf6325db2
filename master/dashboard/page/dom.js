/**
 * A minimal DOM library: `h` creates elements, and `show` updates the page. It changes only what differs, so that
 * focus, selection and scroll position are kept. Invariant: content becomes text nodes and attributes and is never
 * parsed as HTML.
 */
const SVG = "http://www.w3.org/2000/svg";
const SVG_NAMES = new Set(["svg", "rect", "path", "circle"]);

/** For example `h("a", { href: "#/" }, "text", [more])`. Ignores undefined, null and false. */
export function h(name, attributes, ...children) {
  const element = SVG_NAMES.has(name) ? document.createElementNS(SVG, name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes ?? {})) {
    if (value === undefined || value === null || value === false) continue;
    element.setAttribute(key, value === true ? "" : String(value));
  }
  for (const child of children.flat(9)) {
    if (child !== undefined && child !== null && child !== false) element.append(child);
  }
  return element;
}

/** Updates the children of `parent` to match the given ones. */
export function show(parent, ...children) {
  const fresh = h("div", {}, ...children);
  patchChildren(parent, fresh);
}

const keyOf = (node) => node.dataset?.key;

function patchChildren(parent, fresh) {
  const keyed = new Map();
  for (const child of parent.childNodes) if (keyOf(child) !== undefined) keyed.set(keyOf(child), child);
  let at = parent.firstChild;
  for (const wanted of [...fresh.childNodes]) {
    const key = keyOf(wanted);
    let found = key === undefined ? at : keyed.get(key);
    if (found === undefined || found === null || keyOf(found) !== key || !isAlike(found, wanted)) found = undefined;
    if (found === undefined) {
      parent.insertBefore(wanted, at);
      continue;
    }
    if (found === at) at = at.nextSibling;
    else parent.insertBefore(found, at);
    patch(found, wanted);
  }
  while (at !== null) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

function isAlike(a, b) {
  return a.nodeType === b.nodeType && a.nodeName === b.nodeName;
}

function patch(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  // True for a property that the user changes by opening or typing; a refresh keeps it.
  const isTheirs = (name) => (name === "open" && old.nodeName === "DETAILS") || (name === "value" && isField(old));
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && !isTheirs(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value && !isTheirs(name)) old.setAttribute(name, value);
  }
  if (old.nodeName !== "SELECT" || old !== document.activeElement) patchChildren(old, fresh);
}

function isField(element) {
  return element.nodeName === "INPUT" && element === document.activeElement;
}
