// The table of members. Only its visible rows have elements.

import { STATES, cluster, members, reasonOf, stateOf } from './cluster.js';
import { closest, id, isChord, make, on, setAttribute, setText } from './dom.js';
import { onSelect, openDrawer, select, selected } from './drawer.js';
import { isShown, shown } from './filter.js';
import { collator } from './text.js';
import { ticking } from './time.js';

const ROW_PX = 33;

/** @typedef {Record<'element' | 'form' | 'state' | 'name' | 'self', HTMLElement> & { cells: HTMLElement[] }} Row */

/** @type {{ title: string, key: (member: Api.Member) => string | number }[]} */
const COLUMNS = [
	{ title: 'State', key: (member) => STATES.indexOf(stateOf(member)) },
	{ title: 'Name', key: (member) => member.name },
	{ title: 'Since', key: (member) => -Date.parse(member.since) },
	{ title: 'Connections', key: (member) => connectionsOf(member) },
	{ title: 'Addresses', key: (member) => member.addresses.join(' ') },
	{ title: 'Version', key: (member) => cluster.versions[member.name] ?? '' },
	{ title: 'Reason', key: (member) => reasonOf(member) },
];
export const table = {
	order: /** @type {string[]} */ ([]),
	rows: /** @type {Row[]} */ ([]),
	column: 1, descending: false, isStale: true, cost: 0, sortedAt: 0, timer: 0, current: 0,
};

/** @param {Api.Member} member */
const connectionsOf = (member) => member.topologies.map(({ name, connection }) => connection === 'none' ? name : `${name}=${connection}`).join(' ');

COLUMNS.forEach(({ title }, index) => {
	const button = make('button', 0, title);
	on(button, 'click', () => {
		table.descending = table.column === index && !table.descending;
		table.column = index;
		table.isStale = true;
		table.sortedAt = 0;
		renderTable();
	});
	id('thead').append(make('div', { role: 'columnheader' }, button));
});

/** Sorts and draws the table. Sorting takes at most a tenth of the time. */
export function renderTable() {
	if (shown.view !== 'table') return;
	const now = performance.now();
	if (table.isStale && now - table.sortedAt < table.cost * 10) {
		table.timer ||= setTimeout(() => {
			table.timer = 0;
			renderTable();
		}, table.cost * 10);
	} else if (table.isStale) {
		const name = table.order[table.current];
		const { key } = COLUMNS[table.column];
		/** @type {[string | number, string][]} */
		const keyed = [];
		for (const member of members.values()) if (isShown(member)) keyed.push([key(member), member.name]);
		/** @type {(a: any, b: any) => number} */
		const compare = typeof keyed[0]?.[0] === 'number' ? (a, b) => a - b : collator.compare;
		const sign = table.descending ? -1 : 1;
		keyed.sort(([a, nameA], [b, nameB]) => sign * compare(a, b) || collator.compare(nameA, nameB));
		table.order = keyed.map(([, name]) => name);
		table.current = Math.max(0, table.order.indexOf(name));
		table.isStale = false;
		table.sortedAt = now;
		table.cost = performance.now() - now;
	}
	[...id('thead').children].forEach((head, index) => setAttribute(head, 'aria-sort', index === table.column ? (table.descending ? 'descending' : 'ascending') : ''));
	renderRows();
}

/** Draws the visible rows, and reuses their elements. */
function renderRows() {
	const box = id('table'), body = id('rows');
	setAttribute(box, 'aria-rowcount', table.order.length + 1);
	body.style.height = `${table.order.length * ROW_PX}px`;
	const first = Math.max(0, Math.floor(box.scrollTop / ROW_PX) - 2);
	const needed = Math.min(table.order.length - first, Math.ceil(box.clientHeight / ROW_PX) + 4);
	while (table.rows.length < needed) addRow(body);
	table.rows.forEach((row, index) => {
		row.element.hidden = index >= needed;
		const member = index < needed ? members.get(table.order[first + index]) : undefined;
		if (member) fillRow(row, member, first + index);
		else row.element.hidden = true;
	});
	setAttribute(box, 'aria-activedescendant', table.order.length ? `row-${table.current}` : '');
}

/** @param {HTMLElement} body */
function addRow(body) {
	const cells = COLUMNS.map(() => make('div', { role: 'gridcell' }));
	const form = make('i.mark'), state = make('span');
	cells[0].append(form, state);
	cells[2].className = 'num';
	for (const cell of cells.slice(3)) cell.className = 'quiet';
	const name = make('span'), self = make('span.self-tag');
	cells[1].append(name, self);
	const element = make('div.row', { role: 'row' }, ...cells);
	body.append(element);
	table.rows.push({ element, cells, form, state, name, self });
}

/**
 * @param {Row} row
 * @param {Api.Member} member
 * @param {number} index
 */
function fillRow({ element, cells, form, state, name, self }, member, index) {
	element.style.transform = `translateY(${index * ROW_PX}px)`;
	setAttribute(element, 'id', `row-${index}`);
	setAttribute(element, 'aria-rowindex', index + 2);
	setAttribute(element, 'aria-selected', member.name === selected);
	setAttribute(element, 'data-name', member.name);
	element.classList.toggle('current', index === table.current);
	setAttribute(form, 'data-state', stateOf(member));
	setText(state, stateOf(member));
	setText(name, member.name);
	setText(self, member.self ? 'this node' : '');
	if (cells[2].firstElementChild?.getAttribute('datetime') !== member.since) cells[2].replaceChildren(ticking(member.since, 'age'));
	[connectionsOf(member), member.addresses.join(' '), cluster.versions[member.name], reasonOf(member)].forEach((text, offset) => {
		setText(cells[3 + offset], text || '–');
		setAttribute(cells[3 + offset], 'title', text);
	});
}

on(id('table'), 'scroll', () => requestAnimationFrame(renderRows));
new ResizeObserver(() => shown.view === 'table' && renderRows()).observe(id('table'));
on(id('table'), 'click', (event) => {
	const name = closest(event, '.rows .row')?.dataset.name;
	if (name === undefined) return;
	table.current = table.order.indexOf(name);
	openDrawer(name, id('table'));
});
on(id('table'), 'keydown', (event) => {
	if (event.target !== id('table') || isChord(event)) return;
	const box = id('table');
	const page = Math.max(1, Math.floor(box.clientHeight / ROW_PX) - 2), last = table.order.length - 1;
	const to = { ArrowUp: table.current - 1, ArrowDown: table.current + 1, PageUp: table.current - page, PageDown: table.current + page, Home: 0, End: last }[event.key];
	if (to !== undefined) {
		event.preventDefault();
		moveTo(to);
	} else if (event.key === 'Enter' || event.key === ' ') {
		event.preventDefault();
		if (table.order[table.current]) openDrawer(table.order[table.current], box);
	}
});

/** @param {-1 | 1} step */
export const stepInTable = (step) => moveTo(table.current + step);

/**
 * Makes a row the current one. Open details follow it.
 * @param {number} index
 */
function moveTo(index) {
	const box = id('table');
	table.current = Math.max(0, Math.min(index, table.order.length - 1));
	const top = table.current * ROW_PX, room = box.clientHeight - 2 * ROW_PX;
	if (top < box.scrollTop) box.scrollTop = top;
	else if (top > box.scrollTop + room) box.scrollTop = top - room;
	renderRows();
	if (selected !== undefined && table.order.length) select(table.order[table.current], box);
}

onSelect(() => shown.view === 'table' && renderRows());
