// The map, which shows each member as a tile.

import { cluster, machineOf, members, reasonOf, serviceOf, stateOf } from './cluster.js';
import { all, closest, id, isChord, make, on, setAttribute, setText } from './dom.js';
import { onSelect, openDrawer, origin, select, selected } from './drawer.js';
import { stateText } from './explanation.js';
import { isFiltered, isShown, shown } from './filter.js';
import { dirty } from './frame.js';
import { healthMark, showHealth } from './health.js';
import { serviceState, services } from './services.js';
import { collator, count, num } from './text.js';
import { moment } from './time.js';
import { waysOf } from './topologies.js';

/** Maximum number of tiles of one topology. */
const TILES_MAX = 2000;
/** Maximum number of sections. */
const SECTIONS_MAX = 500;
/** Maximum number of members that are shown as cards, and as chips. More are shown as dots, except in a small topology. */
const CARDS_MAX = 24, CHIPS_MAX = 240;
/** Maximum number of changes that flash in one frame. */
const FLASHES_MAX = 12;

const wantsMotion = matchMedia('(prefers-reduced-motion: no-preference)');

/**
 * @typedef {object} Section
 * @property {string} name
 * @property {'service' | 'machine' | 'topology'} kind
 * @property {boolean} isSelf Whether it shows only the local node.
 * @property {string[]} names All of its members.
 * @property {number} shown Number of its members that match the filter.
 * @property {(name: string) => string} shorten
 * @property {Map<string, HTMLElement>} tiles
 * @property {HTMLElement} element
 * @property {HTMLElement} title
 * @property {HTMLElement} health
 * @property {HTMLElement} what
 * @property {HTMLElement} box
 * @property {HTMLElement} more
 */

/**
 * Sections of the map, by the name of a topology, or by `SERVICE` or `MACHINE` and the name of one.
 * @type {Map<string, Section>}
 */
const sections = new Map();
/** Section of members that no topology reports, such as the local node. */
const NO_TOPOLOGY = '';
/** A topology's name can't begin like these, and they sort first. */
const SERVICE = ' ', MACHINE = '\t';

/** @param {Api.Member} member */
const isUp = (member) => stateOf(member) === 'up';

export function renderMap() {
	const map = id('map');
	/** @type {Map<string, { names: string[], matches: Api.Member[] }>} */
	const groups = new Map();
	let matching = 0;
	for (const member of members.values()) {
		const is = isShown(member);
		if (is) matching += 1;
		for (const key of sectionsOf(member)) {
			const group = groups.get(key) ?? { names: [], matches: [] };
			groups.set(key, group);
			group.names.push(member.name);
			if (is) group.matches.push(member);
		}
	}
	setText(id('members-count'), isFiltered() ? `${num(matching)} of ${num(members.size)}` : num(members.size));
	const empty = id('empty');
	empty.hidden = matching > 0;
	setText(empty, !cluster.epoch ? '' : members.size ? 'No member matches the filter. Press Esc in the filter to clear it.' : 'No topology reports any nodes yet. The topologies show why.');

	const candidates = [...groups].filter(([, { matches }]) => matches.length).sort(([a], [b]) => collator.compare(a, b));
	const troubled = candidates.filter(([, { matches }]) => !matches.every(isUp));
	const drawn = new Set([...new Set([...troubled, ...candidates].map(([key]) => key))].slice(0, SECTIONS_MAX));
	id('map-more').hidden = drawn.size === candidates.length;
	setText(id('map-more'), `… and ${count(candidates.length - drawn.size, 'more group')}, whose members the filter and the table find.`);
	let place = id('map-more');
	for (const [key, { names, matches }] of candidates.filter(([key]) => drawn.has(key)).reverse()) {
		const section = sections.get(key) ?? addSection(key);
		section.names = names;
		fillSection(section, matches, matching);
		if (section.element.nextSibling !== place || !section.element.isConnected) map.insertBefore(section.element, place);
		place = section.element;
	}
	for (const [name, section] of sections) {
		if (drawn.has(name)) continue;
		section.element.remove();
		sections.delete(name);
	}
	keepOneTabStop();
}

/** @param {string} key */
function addSection(key) {
	const name = key.trimStart();
	const health = healthMark();
	const what = make('span.what');
	const title = make('h3', 0, name || 'Without a topology');
	const tiles = make('div.tiles', { role: 'listbox', 'aria-label': name ? `Members of ${name}` : 'Members without a topology', 'aria-orientation': 'horizontal' });
	const more = make('p.more', { hidden: '' });
	const element = make('section.topology', { 'aria-label': name || 'Without a topology' }, make('header', 0, title, health, what), tiles, more);
	/** @type {Section} */
	const section = {
		name, kind: key.startsWith(SERVICE) ? 'service' : key.startsWith(MACHINE) ? 'machine' : 'topology', isSelf: false, names: [], shown: 0, shorten: (whole) => whole,
		tiles: new Map(), element, title, health, what, box: tiles, more,
	};
	sections.set(key, section);
	return section;
}

/**
 * @param {Section} section
 * @param {Api.Member[]} list
 * @param {number} matching Number of members that match the filter, in all sections.
 */
function fillSection(section, list, matching) {
	list.sort((a, b) => collator.compare(a.name, b.name));
	section.shown = list.length;
	section.isSelf = list.every((member) => member.self);
	if (list.length > TILES_MAX) {
		list = [...list.filter((member) => !isUp(member)), ...list.filter(isUp)].slice(0, TILES_MAX);
	}
	const left = section.shown - list.length;
	section.more.hidden = left === 0;
	setText(section.more, `… and ${num(left)} more. Members that are not up come first. The table shows all members.`);
	setAttribute(section.box, 'data-size', matching <= CARDS_MAX ? 'cards' : matching <= CHIPS_MAX || section.shown <= CARDS_MAX ? 'chips' : 'dots');
	section.shorten = shortener(list, section.kind);
	let longest = 4;
	const names = new Set(list.map(({ name }) => name));
	for (const [name, tile] of section.tiles) {
		if (names.has(name)) continue;
		tile.remove();
		section.tiles.delete(name);
	}
	let next = section.box.firstChild;
	for (const member of list) {
		const tile = section.tiles.get(member.name) ?? addTile(section, member);
		longest = Math.max(longest, fillTile(section, tile, member));
		if (tile === next) next = next.nextSibling;
		else section.box.insertBefore(tile, next);
	}
	section.box.style.setProperty('--chip', `${Math.min(260, 44 + longest * 7.4)}px`);
	renderSectionHead(section);
}

/**
 * Keys of the sections that show a member: its machine in that view, or else its service, or else each of its topologies.
 * @param {Api.Member} member
 */
export function sectionsOf(member) {
	if (shown.view === 'machines') return [MACHINE + machineOf(member)];
	const service = serviceOf(member);
	if (service) return [SERVICE + service];
	return member.topologies.length ? member.topologies.map(({ name }) => name) : [NO_TOPOLOGY];
}

export function renderSectionHeads() {
	for (const section of sections.values()) renderSectionHead(section);
}

/** @param {Section} section */
function renderSectionHead(section) {
	const total = section.names.length;
	if (section.kind !== 'topology') {
		const counts = section.kind === 'service' ? services.get(section.name) : countStates(section.names);
		if (!counts) return;
		const isPlanned = section.names.every((name) => members.get(name)?.state === 'leaving');
		showHealth(section.health, isPlanned && section.kind === 'machine' ? 'leaving' : serviceState(counts));
		const matches = section.shown === total ? '' : `${num(section.shown)} shown · `;
		setText(section.what, `${matches}${num(counts.up)} of ${count(counts.all, section.kind === 'service' ? 'instance' : 'member')} up`);
		return;
	}
	if (section.name === NO_TOPOLOGY) setText(section.title, section.isSelf ? 'This node' : 'Without a topology');
	const topology = cluster.topologies.find(({ name }) => name === section.name);
	showHealth(section.health, topology?.health);
	const ways = topology ? `${waysOf(topology)} · ` : '';
	const number = section.shown === total ? count(total, 'member') : `${num(section.shown)} of ${count(total, 'member')}`;
	setText(section.what, ways + number);
}

/** @param {string[]} names */
function countStates(names) {
	const states = names.flatMap((name) => members.get(name) ?? []).map(stateOf);
	/** @param {string} wanted */
	const number = (wanted) => states.filter((state) => state === wanted).length;
	return { up: number('up'), unconfirmed: number('unconfirmed'), all: states.length };
}

/**
 * Returns a function that removes the part that all names have in common. A service's instances keep their machine.
 * @param {Api.Member[]} list
 * @param {Section['kind']} kind
 * @returns {(name: string) => string}
 */
function shortener(list, kind) {
	const parts = list.map(({ name }) => [name.slice(0, name.indexOf('@')), name.slice(name.indexOf('@') + 1)]);
	/** @param {number} index */
	const isOne = (index) => parts.length > 1 && parts.every((part) => part[index] === parts[0][index]);
	if (isOne(0)) return (name) => name.slice(name.indexOf('@') + 1);
	if (isOne(1) && kind !== 'service') return (name) => name.slice(0, name.indexOf('@'));
	return (name) => name;
}

/**
 * @param {Section} section
 * @param {Api.Member} member
 */
function addTile(section, member) {
	const tile = make('button.tile', { role: 'option', tabindex: '-1', 'data-name': member.name },
		make('i.mark'), make('span.name'), make('span.meta'), make('span.why'));
	section.tiles.set(member.name, tile);
	return tile;
}

/**
 * Updates a tile, and returns the length of its name.
 * @param {Section} section
 * @param {HTMLElement} tile
 * @param {Api.Member} member
 */
function fillTile(section, tile, member) {
	const topology = member.topologies.find(({ name, connection }) => section.kind !== 'topology' ? connection !== 'none' : name === section.name);
	const connection = topology?.connection ?? 'none';
	const [form, name, meta, why] = all(tile, ':scope > *');
	const isCard = section.box.dataset.size === 'cards';
	const state = stateOf(member);
	const reason = reasonOf(member);
	setAttribute(tile, 'data-state', state);
	setAttribute(tile, 'data-connection', connection);
	setAttribute(tile, 'data-self', member.self ? 'self' : '');
	setAttribute(tile, 'aria-selected', member.name === selected);
	setAttribute(form, 'data-state', state);
	const short = isCard ? member.name : section.shorten(member.name);
	setText(name, short);
	setAttribute(tile, 'title', isCard ? '' : `${member.name}\n${state} since ${moment(member.since)}${reason ? `\n${reason}` : ''}`);
	setAttribute(tile, 'aria-label', [member.name, member.self ? 'this node' : '', state, connection === 'none' ? '' : `connection ${connection}`, state === 'up' ? '' : reason].filter(Boolean).join(', '));
	if (isCard) {
		if (meta.dataset.of !== `${state} ${member.since} ${connection} ${member.self}`) {
			meta.dataset.of = `${state} ${member.since} ${connection} ${member.self}`;
			const rest = [connection === 'none' ? '' : ` · connection ${connection}`, member.self ? ' · this node' : ''].join('');
			meta.replaceChildren(...stateText(member), rest);
		}
		setText(why, state === 'up' ? '' : reason);
	} else if (meta.firstChild) {
		meta.replaceChildren();
		delete meta.dataset.of;
		setText(why, '');
	}
	return short.length;
}

/** Updates the tiles of changed members, if no tile moves. */
export function renderTiles() {
	let flashes = 0;
	for (const name of dirty.names) {
		const member = members.get(name);
		if (!member) continue;
		for (const key of sectionsOf(member)) {
			const section = sections.get(key);
			const tile = section?.tiles.get(name);
			if (!section || !tile) {
				// The member has no tile, because there are too many. If it is not up, it replaces another one.
				if (!isUp(member)) return renderMap();
				continue;
			}
			fillTile(section, tile, member);
			if (wantsMotion.matches && flashes++ < FLASHES_MAX) tile.animate({ opacity: [.35, 1] }, 500);
		}
	}
}

/** Makes one tile of each section reachable by Tab. The arrow keys reach the others. */
function keepOneTabStop() {
	for (const section of sections.values()) {
		const stop = section.box.querySelector('[tabindex="0"]');
		if (!stop) section.box.firstElementChild?.setAttribute('tabindex', '0');
	}
}

/**
 * @param {HTMLElement} tile
 * @param {string} key
 */
function moveInMap(tile, key) {
	const tiles = all(id('map'), '.tile');
	const at = tiles.indexOf(tile);
	if (key === 'ArrowLeft') return tiles[at - 1];
	if (key === 'ArrowRight') return tiles[at + 1];
	if (key === 'Home') return tiles[0];
	if (key === 'End') return tiles.at(-1);
	const here = tile.getBoundingClientRect();
	const step = key === 'ArrowUp' ? -1 : 1;
	let best, top;
	let least = Infinity;
	for (let index = at + step; tiles[index]; index += step) {
		const there = tiles[index].getBoundingClientRect();
		if (Math.abs(there.top - here.top) < 2) continue;
		top ??= there.top;
		if (Math.abs(there.top - top) > 2) break;
		const far = Math.abs(there.left - here.left);
		if (far >= least) continue;
		[best, least] = [tiles[index], far];
	}
	return best;
}

on(id('map'), 'keydown', (event) => {
	const tile = closest(event, '.tile');
	if (!tile || isChord(event)) return;
	if (!['ArrowLeft', 'ArrowRight', 'ArrowUp', 'ArrowDown', 'Home', 'End'].includes(event.key)) return;
	event.preventDefault();
	const next = moveInMap(tile, event.key);
	if (!next) return;
	focusTile(next);
	if (selected !== undefined) select(next.dataset.name, next);
});

/**
 * Returns a member's first tile, if it has one.
 * @param {string} name
 */
export const tileOf = (name) => [...sections.values()].map((section) => section.tiles.get(name)).find(Boolean);

/** @param {HTMLElement} tile */
function focusTile(tile) {
	for (const other of tile.parentElement?.querySelectorAll('[tabindex="0"]') ?? []) other.setAttribute('tabindex', '-1');
	tile.setAttribute('tabindex', '0');
	tile.focus();
	tile.scrollIntoView({ block: 'nearest' });
}

on(id('map'), 'click', (event) => {
	const tile = closest(event, '.tile');
	if (!tile?.dataset.name) return;
	focusTile(tile);
	openDrawer(tile.dataset.name, tile);
});

/**
 * Selects the previous or the next member, and leaves the focus where it is.
 * @param {-1 | 1} step
 */
export function stepInMap(step) {
	const tiles = all(id('map'), '.tile');
	// A member can have a tile in several sections.
	const current = origin && tiles.includes(origin) ? origin : tiles.find((tile) => tile.dataset.name === selected);
	const next = current && tiles[tiles.indexOf(current) + step];
	if (!next) return;
	next.scrollIntoView({ block: 'nearest' });
	select(next.dataset.name, next);
}

onSelect(() => {
	for (const section of sections.values()) {
		for (const [name, tile] of section.tiles) setAttribute(tile, 'aria-selected', name === selected);
	}
});
