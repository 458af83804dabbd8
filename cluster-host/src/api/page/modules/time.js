// Formats times, by the daemon's clock.

import { all, make, setText } from './dom.js';

/** Clock of the daemon minus the clock of the browser. */
let skew = 0;
const daemonNow = () => Date.now() + skew;

/**
 * Learns the daemon's clock from a time that it has just sent.
 * @param {string} at
 */
export function setDaemonTime(at) {
	skew = Date.parse(at) - Date.now();
}

/** @param {number} ms */
export function span(ms) {
	const seconds = Math.floor(Math.max(0, ms) / 1000);
	if (seconds < 120) return `${seconds} s`;
	if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
	if (seconds < 172_800) return `${Math.floor(seconds / 3600)} h`;
	return `${Math.floor(seconds / 86_400)} d`;
}

/** @param {string} at */
const age = (at) => span(daemonNow() - Date.parse(at));
/** @param {string | number} at */
export const clock = (at) => new Date(at).toLocaleTimeString('en-GB');

/** @param {string | number} at */
const isToday = (at) => new Date(at).toDateString() === new Date(daemonNow()).toDateString();

/**
 * Returns the time if it is today, and otherwise the day.
 * @param {string} at
 */
export const clockOrDay = (at) => isToday(at) ? clock(at) : new Date(at).toLocaleDateString('en-GB', { day: 'numeric', month: 'short' });
/** @param {string | number} at */
export const moment = (at) => new Date(at).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });
/** @param {number} at */
export const clockOrMoment = (at) => isToday(at) ? clock(at) : moment(at);

/**
 * Creates a text with a relative time, which is updated every second.
 * @param {string} at
 * @param {'ago' | 'for' | 'age' | 'in'} form
 */
export function ticking(at, form = 'ago') {
	const element = /** @type {HTMLTimeElement} */ (make('time', { datetime: at, 'data-tick': form, title: moment(at) }));
	tick(element);
	return element;
}

/** @param {HTMLTimeElement} element */
function tick(element) {
	const at = element.dateTime;
	const left = Date.parse(at) - daemonNow();
	const forms = { ago: () => `${age(at)} ago`, for: () => `for ${age(at)}`, age: () => age(at), in: () => left > 0 ? `in ${span(left + 999)}` : 'now' };
	setText(element, forms[/** @type {keyof forms} */ (element.dataset.tick)]());
}

export function tickAll() {
	for (const element of all(document, 'time[data-tick]')) tick(/** @type {HTMLTimeElement} */ (element));
}
