// The panel with the details of the selected member.

import { request } from './api.js';
import { id, make, setText } from './dom.js';
import { explanation } from './explanation.js';

/** Pause that collects several changes into one request. */
const EXPLANATION_MS = 200;

/** @type {string | undefined} */
export let selected;
let explanationTimer = 0, explained = '';
/** @type {(() => void)[]} */
const listeners = [];

/**
 * Calls a function whenever the selection changes.
 * @param {() => void} listener
 */
export function onSelect(listener) {
	listeners.push(listener);
}

/** @param {string | undefined} name */
export function select(name) {
	const isNew = name !== selected;
	selected = name;
	id('drawer').hidden = name === undefined;
	for (const listener of listeners) listener();
	if (name === undefined || !isNew) return;
	setText(id('drawer-name'), name);
	explained = '';
	id('drawer-body').replaceChildren(make('p.note', 0, 'Loading …'));
	id('drawer-body').scrollTop = 0;
	refreshExplanation();
}

export function refreshExplanation() {
	explanationTimer ||= setTimeout(async () => {
		explanationTimer = 0;
		const name = selected;
		if (name === undefined) return;
		/** @type {Api.Explanation | Api.Problem | undefined} */
		const response = await request(`v1/members/${encodeURIComponent(name)}`, { acceptsNotFound: true });
		const text = JSON.stringify(response);
		// An unchanged text is not replaced, so that the user can select and copy it.
		if (name !== selected || text === explained || response === undefined) return;
		explained = text;
		id('drawer-body').replaceChildren(...('detail' in response ? [make('p.note', 0, response.detail)] : explanation(response)));
	}, explained ? EXPLANATION_MS : 0);
}
