/** @file The only module that creates elements. Strings always become text nodes, never markup. */

/** @typedef {Node | string | number | null | undefined | false} Child */
/** Children, nested to any depth.
 * @typedef {Child | readonly any[]} Children */

const SVG = "http://www.w3.org/2000/svg";

/** Control and bidirectional override characters, except line breaks and tabs. */
const HIDDEN = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/** Makes hidden characters visible, so that one name cannot impersonate another.
 * @param {string} text */
export function visible(text) {
  return text.replace(HIDDEN, (c) => `[U+${c.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}]`);
}

/** @param {Element} element @param {Record<string, any>} attributes @param {Children[]} children */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name === "value") /** @type {HTMLInputElement} */ (element).value = value;
    else element.setAttribute(name, value === true ? "" : String(value));
  }
  append(element, ...children);
  return element;
}

/** Adds children.
 * @param {Element | DocumentFragment} parent @param {Children[]} children */
export function append(parent, ...children) {
  for (const child of children.flat(Infinity)) {
    if (child === null || child === undefined || child === false) continue;
    parent.append(child instanceof Node ? child : visible(String(child)));
  }
}

/** Creates an element. `on…` attributes become listeners; null and false values are skipped.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag @param {Record<string, any>} [attributes] @param {Children[]} children
 * @returns {HTMLElementTagNameMap[T]} */
export function el(tag, attributes = {}, ...children) {
  return /** @type {any} */ (fill(document.createElement(tag), attributes, children));
}

/** The header of a table's column.
 * @param {Children} title @param {string} [classes] */
export const column = (title, classes) => el("th", { scope: "col", class: classes }, title);

/** A paragraph of secondary text.
 * @param {Children[]} children */
export const hint = (...children) => el("p", { class: "hint" }, children);

/** A message of the server, which puts commands and settings between backticks.
 * @param {string} text */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, at) => at % 2 ? el("code", {}, part) : part);

/** A list to choose from. Without `selected`, its first entry is chosen.
 * @param {Record<string, string>} labels by value @param {string | null} [selected] */
export function choice(labels, selected) {
  return el("select", {}, Object.entries(labels).map(([value, label]) => el("option", { value, selected: value === selected }, label)));
}

/** Creates an SVG element.
 * @param {string} tag @param {Record<string, any>} [attributes] @param {Children[]} children */
export function svg(tag, attributes = {}, ...children) {
  return /** @type {SVGElement} */ (fill(document.createElementNS(SVG, tag), attributes, children));
}

/** Replaces the children of an element.
 * @param {Element} parent @param {Children[]} children */
export function replace(parent, ...children) {
  parent.replaceChildren();
  append(parent, ...children);
}
