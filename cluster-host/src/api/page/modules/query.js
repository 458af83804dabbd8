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
/** A character that continues a key or a value, so that `zone=eu` finds neither `subzone=eu` nor `zone=eu-1`. */
const NAME_CHAR = '[\\p{L}\\p{N}._-]';

/**
 * Returns a filter's terms, all of which must match.
 *
 * | term | matches, ignoring case |
 * |---|---|
 * | `web`, `"two words"` | that text anywhere, or that phrase as whole words |
 * | `down` | that state |
 * | `rack="row 4"`, `zone=` | an attribute with exactly that value, or with any value |
 * | `office=down` | a member whose connection in the topology `office` is down |
 * | `-web`, `zone!=a` | whatever `web` or `zone=a` doesn't match |
 *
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
	if (word.includes('=')) return pairTerm(word, /^[^=]+=$/.test(source));
	// Otherwise "up" would also find "backup", and a member that is down but has a connection that is up.
	if (STATES.includes(word)) return ({ state }) => state === word;
	if (!/^(["']).*\1$/.test(source)) return ({ text }) => text.includes(word);

	const wholeWords = new RegExp(`(?<![\\p{L}\\p{N}])${escaped(word)}(?![\\p{L}\\p{N}])`, 'u');
	return ({ text }) => wholeWords.test(text);
}

/**
 * Returns a term for `key=value`, which is either a whole pair or stands inside a value, as in a list of tags.
 * @param {string} word
 * @param {boolean} takesAnyValue
 * @returns {Term}
 */
function pairTerm(word, takesAnyValue) {
	const inValue = new RegExp(`(?<!${NAME_CHAR})${escaped(word)}${takesAnyValue ? '' : `(?!${NAME_CHAR})`}`, 'u');
	return ({ pairs }) => pairs.some((pair) => {
		const isWhole = takesAnyValue ? pair.startsWith(word) : pair === word;
		return isWhole || inValue.test(pair.slice(pair.indexOf('=') + 1));
	});
}

/** @param {string} text */
const escaped = (text) => text.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&');

/**
 * @param {Term | undefined} term
 * @returns {Term | undefined}
 */
const not = (term) => term && ((subject) => !term(subject));
