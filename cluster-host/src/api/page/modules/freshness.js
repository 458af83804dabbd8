// Decides whether the page's data is current.

import { dirty, draw } from './frame.js';

/** How long a confirmation counts. The page asks for one every second, so this allows for a few slow responses. */
export const CONFIRMED_MAX_MS = 5_000;

/**
 * | phase | entered |
 * |---|---|
 * | `connecting` | when the page is opened, or its tab is shown again |
 * | `live` | with each confirmation |
 * | `waiting` | when a confirmation is overdue, or the daemon has restarted |
 * | `lost` | when a request fails |
 * | `paused` | when the tab is hidden |
 * @typedef {'connecting' | 'live' | 'waiting' | 'lost' | 'paused'} Phase
 */

// The times are by the wall clock, because `performance.now()` can stand still while the computer sleeps.
export const freshness = {
	phase: /** @type {Phase} */ ('connecting'),
	/** Why the page is `waiting` or `lost`. */
	why: '',
	since: Date.now(),
	/** When the data was last known to be current, or 0. */
	confirmedAt: 0,
};

export const isLive = () => freshness.phase === 'live';

/**
 * @param {Phase} phase
 * @param {string} why
 */
export function setPhase(phase, why = '') {
	if (phase !== freshness.phase) {
		freshness.since = Date.now();
		dirty.summary = true;
	}
	freshness.phase = phase;
	freshness.why = why;
	draw();
}

/**
 * Records that the page has everything that the daemon knew at this time.
 * @param {number} at
 */
export function confirmAsOf(at) {
	freshness.confirmedAt = at;
	if (!isOverdue(at)) setPhase('live');
}

/** Stops calling the data current once a confirmation is overdue. */
export function checkFreshness() {
	const { phase, since, confirmedAt } = freshness;
	if ((phase === 'live' && isOverdue(confirmedAt)) || (phase === 'connecting' && isOverdue(since))) {
		setPhase('waiting', 'Its current state has not arrived yet');
	}
}

/** @param {number} since */
const isOverdue = (since) => Date.now() - since > CONFIRMED_MAX_MS;
