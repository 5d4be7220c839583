// Builds elements, and updates the page in place so that focus, selection and scrolling survive live updates.
// Strings always become text nodes. The content security policy forbids every other way to create markup.

const SVG_TAGS = new Set(["svg", "g", "path", "rect", "text", "title"]);
const HANDLERS = ["onclick", "oninput", "onchange", "onsubmit", "onkeydown", "onscroll"];
// They could reorder or hide the text around them.
const INVISIBLE = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

export function visible(text) {
  return String(text).replace(INVISIBLE, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

function nodes(children) {
  const present = [children].flat(Infinity).filter((it) => it !== null && it !== undefined && it !== false && it !== "");
  return present.map((it) => (it instanceof Node ? it : document.createTextNode(visible(it))));
}

// `selector` is a tag with optional classes, such as "p.muted". An element with a `key` is only updated by one with the same key.
export function h(selector, attributes, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = SVG_TAGS.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  if (attributes?.constructor !== Object) return h(selector, {}, attributes, children);
  if (classes.length) element.setAttribute("class", classes.join(" "));
  for (const [name, value] of Object.entries(attributes)) {
    if (HANDLERS.includes(name) || name === "key" || name === "value") element[name] = value;
    else if (name === "style") Object.assign(element.style, value);
    else if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...nodes(children));
  return element;
}

export function update(parent, children) {
  const wanted = nodes(children);
  wanted.forEach((next, at) => {
    let current = parent.childNodes[at];
    if (next.key !== undefined && current?.key !== next.key) {
      // Removing what stands before the element, instead of moving the element, keeps its focus.
      const later = [...parent.childNodes].slice(at).findIndex((it) => it.key === next.key);
      for (let count = 0; count < later; count++) parent.childNodes[at].remove();
      current = parent.childNodes[at];
    }
    if (current?.nodeName === next.nodeName && current.key === next.key) patch(current, next);
    else parent.insertBefore(next, current ?? null);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

function patch(current, next) {
  if (current.nodeType === Node.TEXT_NODE) {
    if (current.data !== next.data) current.data = next.data;
    return;
  }
  for (const { name } of [...current.attributes]) if (!next.hasAttribute(name)) current.removeAttribute(name);
  for (const { name, value } of next.attributes) {
    if (current.getAttribute(name) === value) continue;
    if (name === "style") current.style.cssText = next.style.cssText;
    else current.setAttribute(name, value);
  }
  for (const name of HANDLERS) current[name] = next[name];
  const value = next.value;
  update(current, [...next.childNodes]);
  if (current.matches("input, select, textarea") && current.value !== value) current.value = value;
}
