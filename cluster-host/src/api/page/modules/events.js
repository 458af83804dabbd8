// The events panel.

import { requestEvents } from './api.js';
import { cluster } from './cluster.js';
import { all, closest, id, inputById, isChord, make, on, setAttribute, setText } from './dom.js';
import { openDrawer } from './drawer.js';
import { dirty, draw } from './frame.js';
import { matches, parseQuery } from './query.js';
import { count, num } from './text.js';
import { clockOrDay, moment } from './time.js';

/** Maximum number of events in memory, after they are trimmed, and in the list. */
const EVENTS_MAX = 1500, EVENTS_TRIMMED = 1000, EVENT_ROWS_MAX = 200;
// The daemon always has its last 896 events. Asking for more than it has would return none.
const EARLIER_EVENTS = 800;

/** @typedef {ReturnType<typeof entryOf>} Entry */

/** @type {Entry[]} The newest comes last. */
let events = [];
/** Number of events so far. */
let received = 0;
/**
 * The revisions that the list lacks, because the page wasn't open or had fallen behind.
 * @type {{ epoch: string, after: number, until: number, resync: Entry } | undefined}
 */
let gap;
const eventsShown = { terms: /** @type {import('./query.js').Term[]} */ ([]), isPaused: false, drawn: 0 };

/**
 * Returns what the list calls an event. A node that stops serving on purpose has not failed, although the API has the
 * same types for both.
 * @param {string} type
 * @param {Api.ReasonCode | null | undefined} code
 * @param {Api.Member | null | undefined} member
 */
function kindOf(type, code, member) {
	const isPlanned = code === 'draining' || code === 'terminating' || code === 'left';
	if (type === 'node_down' && code === 'draining' && member?.attributes.maintenance) return 'held';
	if (isPlanned && type === 'node_down') return code === 'draining' ? 'draining' : 'leaving';
	if (isPlanned && type === 'node_left') return 'left';
	return type;
}

/**
 * Returns the part of an event that the list shows.
 * @param {Pick<Api.Event | Api.Resync, 'type' | 'at'> & Partial<Omit<Api.Event, 'type'> & Pick<Api.Resync, 'members'>>} event
 */
const entryOf = ({ type, at, node, member, members: list, topology, status, reason, reason_code: code, changed }) =>
	({ type, kind: kindOf(type, code, member), at, node, changed, state: member?.state ?? status?.health, topology, reason: reason ?? '', names: list ? count(list.length, 'member') : '' });

/** Adds the events that the last resync has replaced to the list. They change no member. */
export async function loadHistory() {
	if (!gap) return;
	const { epoch, after, until, resync } = gap;
	/** @type {Entry[]} */
	const earlier = [];
	const isComplete = await requestEvents(`v1/events?follow=false&since=${epoch}:${after}`, (event) => {
		if (event.type !== 'resync' && event.revision <= until) earlier.push(entryOf(event));
	});
	if (!isComplete) return;

	if (gap.resync === resync) gap = undefined;
	if (!events.includes(resync)) return;
	events = events.toSpliced(events.indexOf(resync), 0, ...earlier).slice(-EVENTS_MAX);
	received += earlier.length;
	dirty.rebuildEvents = true;
	draw();
}

/**
 * Adds an event that the page has not applied yet.
 * @param {Api.Event | Api.Resync} event
 */
export function addEvent(event) {
	const entry = entryOf(event);
	if (event.type === 'resync' && (!cluster.epoch || cluster.epoch === event.epoch)) {
		const after = Math.max(cluster.revision, event.revision - EARLIER_EVENTS);
		gap = { epoch: event.epoch, after, until: event.revision, resync: entry };
	}
	events.push(entry);
	if (events.length > EVENTS_MAX) events = events.slice(-EVENTS_TRIMMED);
	received += 1;
}

export function renderEvents() {
	setText(id('events-count'), num(received));
	const waiting = received - eventsShown.drawn;
	setText(id('pause'), eventsShown.isPaused ? `Resume${waiting ? ` (${num(waiting)} new)` : ''}` : 'Pause');
	if (eventsShown.isPaused && !dirty.rebuildEvents) return;
	const list = id('events');
	const rows = [];
	const news = dirty.rebuildEvents ? events.length : Math.min(waiting, events.length);
	for (let index = events.length - 1; index >= events.length - news && rows.length < EVENT_ROWS_MAX; index -= 1) {
		if (matches(subjectOf(events[index]), eventsShown.terms)) rows.push(eventRow(events[index]));
	}
	if (dirty.rebuildEvents) list.replaceChildren(...rows);
	else if (rows.length) list.prepend(...rows);
	while (list.children.length > EVENT_ROWS_MAX) list.lastChild?.remove();
	eventsShown.drawn = received;
	dirty.rebuildEvents = false;
}

/** @param {Entry} entry */
function subjectOf({ type, kind, node, topology, state, reason }) {
	const fields = Object.entries({ type, node, topology, state }).filter(([, value]) => value);
	const text = [kind, ...fields.map(([, value]) => value), reason].join(' ').toLowerCase();
	return { state: state ?? '', text, pairs: fields.map(([key, value]) => `${key}=${value}`.toLowerCase()) };
}

/** @param {Entry} entry */
function eventRow({ type, kind, at, node, changed, state, topology, reason, names }) {
	const about = node ? make('button.node-name', { 'data-name': node, tabindex: '-1' }, node) : names || topology || '';
	const detail = [node && topology ? topology : '', state && !['node_up', 'node_down'].includes(type) ? state : '', changed && `changed: ${changed.join(', ')}`, reason].filter(Boolean).join(' · ');
	return make('li', { 'data-kind': kind },
		make('time', { datetime: at, title: moment(at) }, clockOrDay(at)),
		make('span', 0, make('span.kind', { title: type }, kind), ' ', about),
		make('span.detail', { title: reason }, detail));
}

on(id('events'), 'click', (event) => {
	const button = closest(event, '.node-name');
	if (button?.dataset.name) openDrawer(button.dataset.name, button);
});
// The list is one stop for Tab, and the arrow keys reach its nodes.
on(id('events'), 'keydown', (event) => {
	const buttons = all(id('events'), '.node-name');
	const at = buttons.findIndex((button) => button === event.target);
	const to = { ArrowUp: at - 1, ArrowDown: at + 1, Home: 0, End: buttons.length - 1 }[event.key];
	if (to === undefined || !buttons[to] || isChord(event)) return;
	event.preventDefault();
	buttons[to].focus();
});
on(id('pause'), 'click', () => {
	eventsShown.isPaused = !eventsShown.isPaused;
	setAttribute(id('pause'), 'aria-pressed', eventsShown.isPaused);
	dirty.rebuildEvents = !eventsShown.isPaused;
	draw();
});
on(id('events-filter'), 'input', () => {
	eventsShown.terms = parseQuery(inputById('events-filter').value);
	dirty.rebuildEvents = true;
	draw();
});
