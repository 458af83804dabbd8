// Formats numbers and lists.

/** Maximum length of a list. */
export const LIST_MAX = 50;

export const collator = new Intl.Collator('en', { numeric: true });

/** @param {number} number */
export const num = (number) => number.toLocaleString('en');
/** @param {string} path */
export const fileName = (path) => path.split('/').at(-1);

/**
 * @param {number} number
 * @param {string} noun
 */
export const count = (number, noun) => `${num(number)} ${noun}${number === 1 ? '' : 's'}`;

/**
 * @param {string[]} names
 * @param {number} most
 * @param {number} total How many there are, if `names` doesn't have all of them.
 */
export const few = (names, most, total = names.length) =>
	names.slice(0, most).join(', ') + (total > most ? ` and ${num(total - most)} more` : '');
