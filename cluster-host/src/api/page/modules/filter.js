// Decides which members are shown.

import { STATES, reasonOf, stateOf } from './cluster.js';
import { matches } from './query.js';

export const shown = { terms: /** @type {import('./query.js').Term[]} */ ([]), states: new Set(STATES), view: 'map' };

/** @type {WeakMap<Api.Member, import('./query.js').Subject>} */
const subjects = new WeakMap();

/** @param {Api.Member} member */
export const isShown = (member) => shown.states.has(stateOf(member)) && (!shown.terms.length || matches(subjectOf(member), shown.terms));
export const isFiltered = () => shown.terms.length > 0 || shown.states.size < STATES.length;

/** @param {Api.Member} member */
function subjectOf(member) {
	const state = stateOf(member);
	// An event replaces the member, but a confirmation only changes its state.
	const known = subjects.get(member);
	if (known?.state === state) return known;

	const attributes = Object.entries(member.attributes).map(([key, value]) => `${key}=${value}`);
	const connections = member.topologies.map(({ name, connection }) => `${name}=${connection}`);
	const pairs = [...connections, ...attributes].map((pair) => pair.toLowerCase());
	const text = [member.name, state, member.self ? 'self' : '', ...pairs, ...member.addresses, reasonOf(member)].join(' ').toLowerCase();
	const subject = { state, text, pairs: [`state=${state}`, ...pairs] };
	subjects.set(member, subject);
	return subject;
}
