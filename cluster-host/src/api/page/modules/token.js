// Asks for the API's token, and keeps it until the tab is closed.

import { dialogById, id, inputById, setText } from './dom.js';

/** Far more than any token has, and well below the size at which servers refuse a header. */
const TOKEN_BYTES_MAX = 4_096;

const stored = sessionStorage.getItem('token') ?? '';
export let token = flawOf(stored) ? '' : stored;

/**
 * Asks until the user has entered something that can be sent as a token.
 * @param {string} why
 */
export async function askForToken(why) {
	// The daemon has refused the one that we have.
	token = '';
	sessionStorage.removeItem('token');
	let entered = await showDialog(why);
	while (flawOf(entered)) entered = await showDialog(flawOf(entered));
	token = entered;
	sessionStorage.setItem('token', token);
}

/**
 * @param {string} why
 * @returns {Promise<string>}
 */
function showDialog(why) {
	const dialog = dialogById('token');
	const input = inputById('token-value');
	setText(id('token-why'), why);
	input.value = '';
	dialog.showModal();
	return new Promise((resolve) => dialog.addEventListener('close', () => resolve(input.value.trim()), { once: true }));
}

/**
 * Says why a text can't be a token, or nothing if it can. Sending it would fail without ever reaching the token check.
 * @param {string} text
 */
function flawOf(text) {
	if (!text) return 'Enter the token to see this page.';
	if (/[^ -~]/.test(text)) return 'A token has only ASCII characters. Check for curly quotes or invisible characters, and paste it again.';
	if (text.length > TOKEN_BYTES_MAX) return 'That is too long for a token. Paste only the token itself.';
	return '';
}
