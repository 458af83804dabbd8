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
 */
export const few = (names, most) =>
	names.slice(0, most).join(', ') + (names.length > most ? ` and ${num(names.length - most)} more` : '');
