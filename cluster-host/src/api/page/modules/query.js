// Parses the text of a filter, and matches it against members and events.

import { STATES } from './cluster.js';

/**
 * What a filter looks at, all in lower case.
 * @typedef {object} Subject
 * @property {string} state
 * @property {string} text
 * @property {string[]} pairs Each is `key=value`.
 */

/** @typedef {(subject: Subject) => boolean} Term */

/**
 * A term ends at white space outside quotes. A quote that is still open reaches to the end. An apostrophe only opens a
 * quote at the start of a term or a value, so that "doesn't" is a word.
 */
const TERM = /(?:"[^"]*"?|(?<=^|[\s=-])'[^']*'?|\S)+/g;
const QUOTED = /"([^"]*)"?|(?<=^|=)'([^']*)'?/g;

/**
 * Returns a filter's terms, all of which must match.
 * @param {string} text
 */
export function parseQuery(text) {
	// Phones and word processors curl the quotes.
	const plain = text.toLowerCase().replace(/[“”„]/g, '"').replace(/[‘’]/g, "'");
	return (plain.match(TERM) ?? []).flatMap((source) => parseTerm(source) ?? []);
}

/**
 * @param {Subject} subject
 * @param {Term[]} terms
 */
export const matches = (subject, terms) => terms.every((term) => term(subject));

/**
 * @param {string} source
 * @returns {Term | undefined}
 */
function parseTerm(source) {
	if (source.startsWith('-')) return not(parseTerm(source.slice(1)));
	const unequal = /^([^="']+)!(=.*)$/.exec(source);
	if (unequal) return not(parseTerm(unequal[1] + unequal[2]));

	const word = source.replace(QUOTED, '$1$2');
	if (!word) return undefined;
	if (/^[^=]+=$/.test(source)) return ({ pairs }) => pairs.some((pair) => pair.startsWith(word));
	if (word.includes('=')) return ({ pairs }) => pairs.includes(word);
	// Otherwise "up" would also find "backup", and a member that is down but has a connection that is up.
	if (STATES.includes(word)) return ({ state }) => state === word;
	if (!/^(["']).*\1$/.test(source)) return ({ text }) => text.includes(word);

	const escaped = word.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&');
	const wholeWords = new RegExp(`(?<![\\p{L}\\p{N}])${escaped}(?![\\p{L}\\p{N}])`, 'u');
	return ({ text }) => wholeWords.test(text);
}

/**
 * @param {Term | undefined} term
 * @returns {Term | undefined}
 */
const not = (term) => term && ((subject) => !term(subject));
