// Creates and updates elements. Strings only ever become text.

/** @typedef {Node | string | null | undefined} Child */

export const root = document.documentElement;

/**
 * Returns an element of index.html.
 * @param {string} name
 */
export const id = (name) => /** @type {HTMLElement} */ (document.getElementById(name));
/** @param {string} name */
export const inputById = (name) => /** @type {HTMLInputElement} */ (id(name));
/** @param {string} name */
export const dialogById = (name) => /** @type {HTMLDialogElement} */ (id(name));

/**
 * @param {ParentNode} parent
 * @param {string} selector
 */
export const all = (parent, selector) => /** @type {HTMLElement[]} */ ([...parent.querySelectorAll(selector)]);

/**
 * Returns the matching element in which an event happened.
 * @param {Event} event
 * @param {string} selector
 * @returns {HTMLElement | null}
 */
export const closest = (event, selector) => /** @type {Element} */ (event.target).closest(selector);

/**
 * @template {keyof HTMLElementEventMap} Name
 * @param {EventTarget} element
 * @param {Name} event
 * @param {(event: HTMLElementEventMap[Name]) => void} act
 */
export const on = (element, event, act) => element.addEventListener(event, /** @type {EventListener} */ (act));

/** @param {KeyboardEvent} event */
export const isChord = ({ altKey, ctrlKey, metaKey }) => altKey || ctrlKey || metaKey;

/**
 * Creates an element from `tag.class` and attributes. Strings among its children become text.
 * @param {string} form
 * @param {Record<string, string> | 0} [attributes]
 * @param {...Child} children
 */
export function make(form, attributes, ...children) {
	const [tag, name] = form.split('.');
	const element = document.createElement(tag);
	if (name) element.className = name;
	for (const [key, value] of Object.entries(attributes || {})) element.setAttribute(key, value);
	element.append(...children.filter((child) => child != null));
	return element;
}

/**
 * Sets the text of an element, if it differs.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
	if (element.textContent !== text) element.textContent = text;
}

/**
 * Sets an attribute, or removes it if the value is empty.
 * @param {Element} element
 * @param {string} name
 * @param {string | number | boolean | null | undefined} value
 */
export function setAttribute(element, name, value) {
	if (value == null || value === '') element.removeAttribute(name);
	else if (element.getAttribute(name) !== `${value}`) element.setAttribute(name, `${value}`);
}
