// The panel with the details of the selected member.

import { request } from './api.js';
import { cluster } from './cluster.js';
import { id, make, on, setText } from './dom.js';
import { explanation } from './explanation.js';
import { refresher } from './refresher.js';

/** @type {string | undefined} */
export let selected;
let explained = '';
/** @type {HTMLElement | undefined} The element through which the member was selected. */
export let origin;
/** @type {(() => void)[]} */
const listeners = [];

/**
 * Calls a function whenever the selection changes.
 * @param {() => void} listener
 */
export function onSelect(listener) {
	listeners.push(listener);
}

/**
 * Shows a member's details, and moves the focus to them.
 * @param {string} name
 * @param {HTMLElement} from
 */
export function openDrawer(name, from) {
	select(name, from);
	id('drawer-body').focus();
}

/**
 * Hides the details, and returns the focus to where they were opened.
 * @param {HTMLElement} fallback Gets the focus if that element is gone or hidden.
 */
export function closeDrawer(fallback) {
	const target = origin?.isConnected && !origin.closest('[hidden]') ? origin : fallback;
	select(undefined, undefined);
	target.focus();
}

/**
 * @param {string | undefined} name
 * @param {HTMLElement | undefined} from
 */
export function select(name, from) {
	const isNew = name !== selected;
	selected = name;
	origin = from;
	id('drawer').hidden = name === undefined;
	for (const listener of listeners) listener();
	if (name === undefined || !isNew) return;
	setText(id('drawer-name'), name);
	explained = '';
	id('drawer-body').replaceChildren(make('p.note', 0, 'Loading …'));
	id('drawer-body').scrollTop = 0;
	refreshExplanation.soon(0);
}

// The rest of the page stays usable, but whatever the details cover passes the focus on to them.
on(document, 'focusin', ({ target, relatedTarget }) => {
	const element = /** @type {HTMLElement} */ (target);
	if (selected === undefined || element.closest('#drawer, #banner, dialog')) return;
	if (element.getBoundingClientRect().left < id('drawer').offsetLeft) return;
	id(relatedTarget === id('drawer-close') ? 'drawer-body' : 'drawer-close').focus();
});

export const refreshExplanation = refresher(loadExplanation);

async function loadExplanation() {
	const name = selected;
	if (name === undefined) return;
	/** @type {Api.Explanation | Api.Problem | undefined} */
	const response = await request(`v1/members/${encodeURIComponent(name)}`, [400, 404]);
	const text = JSON.stringify([response, cluster.unconfirmed.has(name)]);
	// An unchanged text is not replaced, so that the user can select and copy it.
	if (name !== selected || text === explained) return;
	if (response === undefined) {
		if (!explained) id('drawer-body').replaceChildren(make('p.note', 0, 'The daemon does not answer, so there are no details yet.'));
		return;
	}
	explained = text;
	id('drawer-body').replaceChildren(...('detail' in response ? [make('p.note', 0, response.detail)] : explanation(response)));
}
