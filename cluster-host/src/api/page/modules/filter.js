// Decides which members and events match a filter.

import { STATES, reasonOf, stateOf } from './cluster.js';

export const shown = { words: /** @type {string[]} */ ([]), states: new Set(STATES), view: 'map' };
/** @type {WeakMap<Api.Member, string>} */
const haystacks = new WeakMap();

/** @param {Api.Member} member */
function haystack(member) {
	let text = haystacks.get(member);
	if (text === undefined) {
		const attributes = Object.entries(member.attributes).map(([key, value]) => `${key}=${value}`);
		const connections = member.topologies.map(({ name, connection }) => `${name}=${connection}`);
		text = [member.name, member.self ? 'self' : '', ...connections, ...member.addresses, ...attributes].join(' ').toLowerCase();
		haystacks.set(member, text);
	}
	return text;
}

/** @param {string} text */
export const wordsOf = (text) => text.toLowerCase().split(/\s+/).filter((word) => word && word !== '-');

/**
 * @param {string} text
 * @param {string[]} words
 */
export const has = (text, words) => words.every((word) => word.startsWith('-') ? !text.includes(word.slice(1)) : text.includes(word));
/** @param {Api.Member} member */
export const isShown = (member) => shown.states.has(stateOf(member)) && (!shown.words.length || has(`${haystack(member)} ${stateOf(member)} ${reasonOf(member).toLowerCase()}`, shown.words));
export const isFiltered = () => shown.words.length > 0 || shown.states.size < STATES.length;
