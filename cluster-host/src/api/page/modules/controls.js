// The filter, the switches and the keyboard shortcuts.

import { all, dialogById, id, inputById, isChord, on, root, setAttribute, setText } from './dom.js';
import { closeDrawer, selected } from './drawer.js';
import { shown } from './filter.js';
import { dirty, draw } from './frame.js';
import { stepInMap, tileOf } from './map.js';
import { parseQuery } from './query.js';
import { renderTable, stepInTable, table } from './table.js';

const THEMES = ['system', 'light', 'dark'];
const VIEWS = ['map', 'machines', 'table'];

/** @type {Record<string, () => void>} */
const KEYS = {
	'/': () => id('filter').focus(),
	'?': () => dialogById('help').showModal(),
	m: () => view('map'),
	g: () => view('machines'),
	t: () => view('table'),
	p: () => id('pause').click(),
};

export function bindControls() {
	on(id('filter'), 'input', applyFilter);
	for (const name of VIEWS) on(id(`view-${name}`), 'click', () => view(name));
	on(id('theme'), 'click', () => theme(THEMES[(THEMES.indexOf(localStorage.getItem('theme') ?? 'system') + 1) % THEMES.length]));
	on(id('help-open'), 'click', () => dialogById('help').showModal());
	on(id('drawer-close'), 'click', closeDetails);
	on(id('drawer'), 'keydown', handleDrawerKey);
	on(document, 'keydown', handleKey);
	theme(THEMES.find((name) => name === localStorage.getItem('theme')) ?? 'system');
}

function applyFilter() {
	shown.terms = parseQuery(inputById('filter').value);
	table.sortedAt = 0;
	dirty.structure = true;
	draw();
}

/** @param {string} name */
function view(name) {
	shown.view = name;
	id('map').hidden = name === 'table';
	id('table').hidden = name !== 'table';
	for (const other of VIEWS) setAttribute(id(`view-${other}`), 'aria-pressed', other === name);
	renderTable();
	dirty.structure = true;
	draw();
}

/** @param {string} name */
function theme(name) {
	if (name === 'system') root.removeAttribute('data-theme');
	else root.setAttribute('data-theme', name);
	setText(id('theme'), `Theme: ${name}`);
	setAttribute(id('theme'), 'aria-label', `Theme: ${name}`);
	localStorage.setItem('theme', name);
}

/** @param {KeyboardEvent} event */
function handleKey(event) {
	if (isChord(event) || document.querySelector('dialog[open]')) return;
	const target = /** @type {HTMLElement} */ (event.target);
	const isTyping = target instanceof HTMLInputElement;
	if (event.key === 'Escape') {
		if (isTyping && target.value) {
			target.value = '';
			target.dispatchEvent(new Event('input'));
			event.preventDefault();
		} else if (selected !== undefined) {
			closeDetails();
		} else {
			target.blur?.();
		}
	} else if (!isTyping && KEYS[event.key]) {
		event.preventDefault();
		KEYS[event.key]();
	} else if (event.key === 'ArrowDown' && target === id('filter')) {
		event.preventDefault();
		if (shown.view === 'table') id('table').focus();
		else all(id('map'), '.tile')[0]?.focus();
	}
}

/** @param {KeyboardEvent} event */
function handleDrawerKey(event) {
	if (isChord(event) || !['ArrowLeft', 'ArrowRight'].includes(event.key)) return;
	event.preventDefault();
	const step = event.key === 'ArrowLeft' ? -1 : 1;
	if (shown.view === 'table') stepInTable(step);
	else stepInMap(step);
}

function closeDetails() {
	const member = shown.view === 'table' ? id('table') : tileOf(selected ?? '');
	closeDrawer(member ?? id('filter'));
}
