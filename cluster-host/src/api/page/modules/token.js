// Asks for the API's token, and keeps it until the tab is closed.

import { dialogById, id, inputById, setText } from './dom.js';

export let token = sessionStorage.getItem('token') ?? '';

/**
 * @param {string} why
 * @returns {Promise<void>}
 */
export function askForToken(why) {
	const dialog = dialogById('token');
	setText(id('token-why'), why);
	inputById('token-value').value = '';
	if (!dialog.open) dialog.showModal();
	return new Promise((resolve) => {
		// If the dialog is closed without a token, the next response opens it again.
		dialog.addEventListener('close', () => {
			token = inputById('token-value').value.trim();
			sessionStorage.setItem('token', token);
			resolve();
		}, { once: true });
	});
}
