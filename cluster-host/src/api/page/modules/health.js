// Shows a topology's or a service's health.

import { make, setAttribute, setText } from './dom.js';

export const healthMark = () => make('span.health', 0, make('i.mark'), make('span'));

/**
 * The symbols of the health are those of the states.
 * @type {Record<string, string>}
 */
const SYMBOLS = { running: 'up', starting: 'discovered', stopped: 'down', denied: 'down' };

/**
 * @param {HTMLElement} element
 * @param {string} health
 */
export function showHealth(element, health = '') {
	setAttribute(element.children[0], 'data-state', SYMBOLS[health] ?? health);
	setText(element.children[1], health);
	element.hidden = !health;
}
