// The web page. Its design is described in ../page.rs.

/** Maximum number of events in memory, after they are trimmed, and in the list. */
const EVENTS_MAX = 1500, EVENTS_TRIMMED = 1000, EVENT_ROWS_MAX = 200;
// The daemon always has its last 896 events. Asking for more than it has would return none.
const EARLIER_EVENTS = 800;
/** Maximum number of tiles of one topology. */
const TILES_MAX = 2000;
/** Maximum number of members that are shown as cards, and as chips. More are shown as dots, except in a small topology. */
const CARDS_MAX = 24, CHIPS_MAX = 240;
/** Maximum length of a list. */
const LIST_MAX = 50;
/** Maximum number of changes that flash in one frame. */
const FLASHES_MAX = 12;
/** The daemon sends a comment every 3 s. After this time without any data, the connection is lost. */
const SILENCE_MAX_MS = 40_000;
const RETRY_FIRST_MS = 500, RETRY_MAX_MS = 10_000;
/** Interval of requests for data that no event contains. */
const REFRESH_MS = 5_000;
const COALESCE_MS = 200;
/** Shortest pause between two requests for the status. */
const STATUS_MS = 1_000;
const SHOWN_ELSEWHERE = ['members', 'health', 'isolated', 'service', 'local node'];
/** Longest time to process events before a frame can be drawn. */
const SLICE_MS = 8;
const ROW_PX = 33;
const STATES = ['up', 'discovered', 'down', 'leaving'];
const HEALTHY = ['running', 'starting'];

const id = (name) => document.getElementById(name);
const on = (element, event, act) => element.addEventListener(event, act);
const isChord = ({ altKey, ctrlKey, metaKey }) => altKey || ctrlKey || metaKey;
const root = document.documentElement;
const collator = new Intl.Collator('en', { numeric: true });
const wantsMotion = matchMedia('(prefers-reduced-motion: no-preference)');

/** Creates an element from `tag.class` and attributes. Strings among its children become text. */
function make(form, attributes, ...children) {
	const [tag, name] = form.split('.');
	const element = document.createElement(tag);
	if (name) element.className = name;
	for (const key in attributes) element.setAttribute(key, attributes[key]);
	element.append(...children.filter((child) => child != null));
	return element;
}

/** Sets the text of an element, if it differs. */
function setText(element, text) {
	if (element.textContent !== text) element.textContent = text;
}

/** Sets an attribute, or removes it if the value is empty. */
function setAttribute(element, name, value) {
	if (value == null || value === '') element.removeAttribute(name);
	else if (element.getAttribute(name) !== `${value}`) element.setAttribute(name, value);
}

const num = (number) => number.toLocaleString('en');
const fileName = (path) => path.split('/').at(-1);
const count = (number, noun) => `${num(number)} ${noun}${number === 1 ? '' : 's'}`;
const few = (names, most) =>
	names.slice(0, most).join(', ') + (names.length > most ? ` and ${num(names.length - most)} more` : '');

// Time

/** Clock of the daemon minus the clock of the browser. */
let skew = 0;
const daemonNow = () => Date.now() + skew;

function span(ms) {
	const seconds = Math.floor(Math.max(0, ms) / 1000);
	if (seconds < 120) return `${seconds} s`;
	if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
	if (seconds < 172_800) return `${Math.floor(seconds / 3600)} h`;
	return `${Math.floor(seconds / 86_400)} d`;
}

const age = (at) => span(daemonNow() - Date.parse(at));
const clock = (at) => new Date(at).toLocaleTimeString('en-GB');
/** Returns the time if it is today, and otherwise the day. */
const clockOrDay = (at) => new Date(at).toDateString() === new Date(daemonNow()).toDateString() ? clock(at)
	: new Date(at).toLocaleDateString('en-GB', { day: 'numeric', month: 'short' });
const moment = (at) => new Date(at).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });

/** Creates a text with a relative time, which is updated every second. */
function ticking(at, form = 'ago') {
	const element = make('time', { datetime: at, 'data-tick': form, title: moment(at) });
	tick(element);
	return element;
}

function tick(element) {
	const at = element.getAttribute('datetime');
	const left = Date.parse(at) - daemonNow();
	const forms = { ago: () => `${age(at)} ago`, for: () => `for ${age(at)}`, age: () => age(at), in: () => left > 0 ? `in ${span(left + 999)}` : 'now' };
	setText(element, forms[element.dataset.tick]());
}

// State

const members = new Map();
let isIsolated = false;
let topologies = [];
let versions = {};        // versions of the daemons, by member
let hasTopologies = false; // whether they were received since the page last connected
let events = [];          // newest last
let received = 0;         // number of events
let cursor;
let revision;
let isLive = false;
let asOf;                 // time of the last data

/** Changes that the next frame draws. */
const dirty = { names: new Set(), structure: true, summary: true, rebuildEvents: false };
let frame = 0;

function draw() {
	frame ||= requestAnimationFrame(() => {
		frame = 0;
		render();
	});
}

function apply(event) {
	cursor = event.cursor;
	revision = event.revision;
	isIsolated = event.isolated === true;
	asOf = Date.now();
	if (event.type === 'resync') {
		if (!received) loadHistory(event);
		skew = Date.parse(event.at) - Date.now();
		members.clear();
		for (const member of event.members) members.set(member.name, member);
		dirty.structure = true;
	} else if (event.node) {
		const before = members.get(event.node);
		if (event.member) members.set(event.node, event.member);
		else members.delete(event.node);
		if (!before || !event.member || `${sectionsOf(before)}` !== `${sectionsOf(event.member)}`) dirty.structure = true;
		dirty.names.add(event.node);
		if (event.type === 'node_discovered' || event.type === 'node_left') refreshTopologies();
		if (event.node === selected) refreshExplanation();
	} else if (event.topology) {
		const topology = topologies.find(({ name }) => name === event.topology);
		if (topology && event.status) Object.assign(topology, { help: null }, event.status);
		refreshTopologies();
	}
	addEvent(event);
	refreshStatus();
	dirty.summary = true;
	draw();
}

const serviceOf = (member) => member.attributes.service?.toLowerCase();

/** Keys of the sections that show a member: its service if it has one, and otherwise each of its topologies. */
function sectionsOf(member) {
	if (serviceOf(member)) return [SERVICE + serviceOf(member)];
	return member.topologies.length ? member.topologies.map(({ name }) => name) : [NO_TOPOLOGY];
}

/** Returns the part of an event that the list shows. */
const entryOf = ({ type, at, node, member, members: all, topology, status, reason, changed }) =>
	({ type, at, node, changed, state: member?.state ?? status?.health, topology, reason: reason ?? '', names: all ? count(all.length, 'member') : '' });

/** Adds the events from before the first resync to the list. They change no member. */
async function loadHistory(first) {
	const since = `${first.epoch}:${Math.max(0, first.revision - EARLIER_EVENTS)}`;
	const text = await request(`v1/events?follow=false&since=${since}`, { read: (response) => response.text() });
	const earlier = [];
	sseParser((event) => event.type !== 'resync' && event.revision <= first.revision && earlier.push(entryOf(event)))(text ?? '');
	events = [...earlier, ...events].slice(-EVENTS_MAX);
	received += earlier.length;
	dirty.rebuildEvents = true;
	draw();
}

function addEvent(event) {
	events.push(entryOf(event));
	if (events.length > EVENTS_MAX) events = events.slice(-EVENTS_TRIMMED);
	received += 1;
}

const reasonOf = (member) => member.reason
	?? member.topologies.filter(({ reason }) => reason).map(({ name, reason }) => `${name}: ${reason}`).join('; ');

// Filter

const shown = { words: [], states: new Set(STATES), view: 'map' };
const haystacks = new WeakMap();

function haystack(member) {
	let text = haystacks.get(member);
	if (text === undefined) {
		const attributes = Object.entries(member.attributes).map(([key, value]) => `${key}=${value}`);
		const connections = member.topologies.map(({ name, connection }) => `${name}=${connection}`);
		text = [member.name, member.state, member.self ? 'self' : '', ...connections, ...member.addresses, ...attributes, reasonOf(member)].join(' ').toLowerCase();
		haystacks.set(member, text);
	}
	return text;
}

const wordsOf = (text) => text.toLowerCase().split(/\s+/).filter((word) => word && word !== '-');
const has = (text, words) => words.every((word) => word.startsWith('-') ? !text.includes(word.slice(1)) : text.includes(word));
const isShown = (member) => shown.states.has(member.state) && (!shown.words.length || has(haystack(member), shown.words));
const isFiltered = () => shown.words.length > 0 || shown.states.size < STATES.length;

// Rendering

function render() {
	if (dirty.structure || (isFiltered() && dirty.names.size)) {
		renderMap();
	} else if (dirty.names.size) {
		renderTiles();
	}
	if (dirty.structure || dirty.names.size) {
		table.isStale = true;
		renderTable();
	}
	dirty.structure = false;
	dirty.names.clear();
	if (dirty.summary) renderSummary();
	dirty.summary = false;
	renderEvents();
}

function renderSummary() {
	const number = Object.fromEntries(STATES.map((state) => [state, 0]));
	const notUp = [];
	let self;
	for (const member of members.values()) {
		number[member.state] = (number[member.state] ?? 0) + 1;
		if (member.state !== 'up') notUp.push(member.name);
		if (member.self) self = member;
	}
	for (const state of STATES) {
		const { chip, number: label } = chips.get(state);
		setText(label, num(number[state]));
		setAttribute(chip, 'aria-label', `${count(number[state], 'member')} ${state}`);
	}
	setText(id('members-count'), num(members.size));
	let [status, text] = summaryOf(notUp, renderServices());
	if (cursor && !isLive) [status, text] = ['lost', `Disconnected. Last status: ${text}`];
	setAttribute(id('badge'), 'data-status', status);
	setText(id('summary'), text);
	const symbol = { waiting: '…', healthy: '✓', lost: '?' }[status] ?? '!';
	document.title = `${symbol} ${text}`.slice(0, 120);
	renderFacts(self);
}

/** Number of instances of each service. */
const services = new Map();
/** From `v1/status`: what proxies receive for each service, and the daemon's warnings. */
let served = new Map(), warnings = [];
/** Rows of the services panel. They are reused, so that an open list stays open. */
const serviceRows = new Map();

const stateOf = ({ up, all }) => up === all ? 'up' : up ? 'degraded' : 'down';

/** Lists the services, those with the smallest share of working instances first. Returns the names of those without one. */
function renderServices() {
	services.clear();
	for (const member of members.values()) {
		const name = serviceOf(member);
		if (!name) continue;
		if (!services.has(name)) services.set(name, { name, up: 0, all: 0 });
		services.get(name).all += 1;
		if (member.state === 'up') services.get(name).up += 1;
	}
	for (const section of sections.values()) if (section.isService) renderSectionHead(section);

	const list = [...services.values()].sort((a, b) => a.up / a.all - b.up / b.all || collator.compare(a.name, b.name));
	const listed = list.slice(0, LIST_MAX);
	for (const [name, row] of serviceRows) {
		if (listed.includes(services.get(name))) continue;
		row.element.remove();
		serviceRows.delete(name);
	}
	const box = id('services');
	listed.forEach((service, index) => {
		const { element } = fillServiceRow(service);
		if (box.children[index] !== element) box.insertBefore(element, box.children[index] ?? null);
	});
	id('services-panel').hidden = !list.length;
	setText(id('services-count'), num(list.length));
	return list.filter(({ up }) => !up).map(({ name }) => name);
}

function fillServiceRow(service) {
	const { name, up, all } = service;
	if (!serviceRows.has(name)) {
		const row = { mark: make('i.mark'), instances: make('span'), served: make('summary'), addresses: make('pre') };
		row.details = make('details', 0, row.served, row.addresses);
		on(row.details, 'toggle', () => showEndpoints(name, row));
		row.element = make('li', 0, row.mark, ' ', make('b', 0, name), row.instances, row.details);
		serviceRows.set(name, row);
	}
	const row = serviceRows.get(name);
	setAttribute(row.mark, 'data-state', stateOf(service));
	setText(row.instances, ` ${num(up)} of ${num(all)} up`);
	setText(row.served, servedText(served.get(name)));
	return row;
}

function servedText(service) {
	if (!service) return 'Loading the endpoints …';
	if (service.endpoints === null) return 'Endpoints unknown, so proxies keep theirs';
	return `Proxies receive ${count(service.endpoints, service.stale ? 'stale endpoint' : 'endpoint')}`;
}

async function showEndpoints(name, row) {
	if (!row.details.open) return;
	const selected = await request(`v1/endpoints/${encodeURIComponent(name)}`);
	setText(row.addresses, few(selected?.endpoints.map(({ address }) => address) ?? [], LIST_MAX).replaceAll(', ', '\n'));
}

let statusTimer = 0, hasStatus = false;
/** Endpoints and warnings also change without an event, such as when stale endpoints expire, so we have to ask. */
function refreshStatus() {
	statusTimer ||= setTimeout(async () => {
		const status = await request('v1/status');
		await Promise.all([...serviceRows].map(([name, row]) => showEndpoints(name, row)));
		statusTimer = 0;
		if (!status) return;
		hasStatus = true;
		served = new Map(status.services.map((service) => [service.name, service]));
		// The rest of the page already shows these, and sooner.
		warnings = status.checks.filter(({ name, result }) => result !== 'pass' && !SHOWN_ELSEWHERE.includes(name));
		id('warnings-panel').hidden = !warnings.length;
		const items = warnings.slice(0, LIST_MAX).map(({ name, result, message, help }) => make('li', 0,
			make('i.mark', { 'data-state': result === 'fail' ? 'down' : 'degraded' }), ' ', make('b', 0, name), `: ${message}`, make('div.note', 0, help)));
		// An unchanged list is not replaced, so that the user can select and copy it.
		if (items.map((item) => item.textContent).join('') !== id('warnings').textContent) id('warnings').replaceChildren(...items);
		dirty.summary = true;
		draw();
	}, hasStatus ? STATUS_MS : 0);
}

function summaryOf(notUp, lostServices) {
	if (cursor === undefined) return ['waiting', 'Connecting …'];
	const unhealthy = topologies.filter(({ health }) => !HEALTHY.includes(health));
	const missingOf = (topology) => topology.missing.filter(({ cause }) => cause === 'not_listed' || cause === 'no_nodes');
	const withMissing = topologies.filter((topology) => missingOf(topology).length > 0);
	const problems = isIsolated ? ['Isolated: no other member answers, so this machine may be cut off'] : [];
	if (lostServices.length) problems.push(`no instance of ${few(lostServices, 3)} is up`);
	if (notUp.length) problems.push(`${num(notUp.length)} of ${count(members.size, 'member')} not up: ${few(notUp, 3)}`);
	if (unhealthy.length) {
		const others = unhealthy.length > 1 ? ` and ${unhealthy.length - 1} more` : '';
		problems.push(`topology ${unhealthy[0].name} is ${unhealthy[0].health}${others}`);
	}
	if (withMissing.length) {
		const missing = withMissing.reduce((sum, topology) => sum + missingOf(topology).length, 0);
		problems.push(`${count(missing, 'member')} no longer reported by ${few(withMissing.map(({ name }) => name), 2)}`);
	}
	const unwatched = [...new Set(topologies.flatMap((topology) => topology.unwatched ?? []))];
	if (unwatched.length) problems.push(`not watched by the failure detector: ${few(unwatched, 3)}`);
	// Advice about the config file doesn't make a cluster unhealthy.
	const urgent = warnings.map(({ name }) => name).filter((name) => name !== 'config');
	if (urgent.length) problems.push(`${count(urgent.length, 'warning')}: ${few([...new Set(urgent)], 3)}`);
	if (problems.length) {
		const text = problems.join(' · ');
		const status = lostServices.length || (notUp.length * 2 >= members.size && notUp.length) ? 'broken' : 'degraded';
		return [status, text[0].toUpperCase() + text.slice(1)];
	}
	if (!hasTopologies) return ['waiting', 'Loading the topologies …'];
	const starting = topologies.find(({ health }) => health === 'starting');
	if (starting) return ['waiting', `Topology ${starting.name} is starting`];
	if (members.size === 0) return ['waiting', 'No members yet'];
	return ['healthy', members.size === 1 ? 'Healthy: 1 member, up' : `Healthy: ${num(members.size)} members, all up`];
}

function renderFacts(self) {
	setText(id('self'), self?.name ?? (cursor ? 'none' : '–'));
	setText(id('revision'), `${revision ?? '–'}`);
	setText(id('as-of'), isLive ? 'live' : asOf ? `as of ${clock(asOf)}` : '');
}

// Map

/** Sections of the map, by the name of a topology, or by `SERVICE` and the name of a service. */
const sections = new Map();
/** Section of members that no topology reports, such as the local node. */
const NO_TOPOLOGY = '';
/** A topology's name can't begin like this, and it sorts first. */
const SERVICE = ' ';

function renderMap() {
	const map = id('map');
	const groups = new Map();
	const totals = new Map();
	let matches = 0;
	for (const member of members.values()) {
		const is = isShown(member);
		if (is) matches += 1;
		for (const name of sectionsOf(member)) {
			if (!groups.has(name)) groups.set(name, []);
			totals.set(name, (totals.get(name) ?? 0) + 1);
			if (is) groups.get(name).push(member);
		}
	}
	const empty = id('empty');
	empty.hidden = matches > 0;
	setText(empty, cursor === undefined ? '' : members.size ? 'No member matches the filter. Press Esc in the filter to clear it.' : 'No topology reports any nodes yet. The topologies show why.');
	let place = null;
	for (const name of [...groups.keys()].sort(collator.compare).reverse()) {
		const section = sections.get(name) ?? addSection(name);
		section.total = totals.get(name) ?? 0;
		fillSection(section, groups.get(name));
		if (section.element.nextSibling !== place || !section.element.isConnected) map.insertBefore(section.element, place);
		place = section.element;
	}
	for (const [name, section] of sections) {
		if (groups.has(name)) continue;
		section.element.remove();
		sections.delete(name);
	}
	keepOneTabStop();
}

function addSection(key) {
	const name = key.trimStart();
	const health = healthMark();
	const what = make('span.what');
	const title = make('h3', 0, name || 'Without a topology');
	const tiles = make('div.tiles', { role: 'listbox', 'aria-label': name ? `Members of ${name}` : 'Members without a topology', 'aria-orientation': 'horizontal' });
	const more = make('p.more', { hidden: '' });
	const element = make('section.topology', { 'aria-label': name || 'Without a topology' }, make('header', 0, title, health, what), tiles, more);
	const section = { name, isService: key.startsWith(SERVICE), element, title, health, what, box: tiles, more, tiles: new Map(), total: 0 };
	sections.set(key, section);
	return section;
}

function fillSection(section, list) {
	list.sort((a, b) => collator.compare(a.name, b.name));
	section.shown = list.length;
	section.isSelf = list.every((member) => member.self);
	if (list.length > TILES_MAX) {
		const isUp = (member) => member.state === 'up';
		list = [...list.filter((member) => !isUp(member)), ...list.filter(isUp)].slice(0, TILES_MAX);
	}
	const left = section.shown - list.length;
	section.more.hidden = left === 0;
	setText(section.more, `… and ${num(left)} more. Members that are not up come first. The table shows all members.`);
	setAttribute(section.box, 'data-size', members.size <= CARDS_MAX ? 'cards' : members.size <= CHIPS_MAX || section.total <= CARDS_MAX ? 'chips' : 'dots');
	section.shorten = shortener(list);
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

const healthMark = () => make('span.health', 0, make('i.mark'), make('span'));
/** The symbols of the health are those of the states. */
const SYMBOLS = { running: 'up', starting: 'discovered', stopped: 'down', denied: 'down' };
function showHealth(element, health = '') {
	setAttribute(element.firstChild, 'data-state', SYMBOLS[health] ?? health);
	setText(element.lastChild, health);
	element.hidden = !health;
}

function renderSectionHead(section) {
	if (section.isService) {
		const service = services.get(section.name);
		if (!service) return;
		showHealth(section.health, stateOf(service));
		setText(section.what, `${num(service.up)} of ${count(service.all, 'instance')} up`);
		return;
	}
	if (section.name === NO_TOPOLOGY) setText(section.title, section.isSelf ? 'This node' : 'Without a topology');
	const topology = topologies.find(({ name }) => name === section.name);
	showHealth(section.health, topology?.health);
	const ways = topology ? `${waysOf(topology)} · ` : '';
	const number = section.shown === section.total ? count(section.total, 'member') : `${num(section.shown)} of ${count(section.total, 'member')}`;
	setText(section.what, ways + number);
}

const waysOf = ({ strategy, connector }) => `${strategy} → ${connector === 'none' ? 'no connector' : connector}`;

/** Returns a function that removes the part that all names have in common. */
function shortener(list) {
	const parts = list.map(({ name }) => [name.slice(0, name.indexOf('@')), name.slice(name.indexOf('@') + 1)]);
	const isOne = (index) => parts.length > 1 && parts.every((part) => part[index] === parts[0][index]);
	if (isOne(0)) return (name) => name.slice(name.indexOf('@') + 1);
	if (isOne(1)) return (name) => name.slice(0, name.indexOf('@'));
	return (name) => name;
}

function addTile(section, member) {
	const tile = make('button.tile', { role: 'option', tabindex: '-1', 'data-name': member.name },
		make('i.mark'), make('span.name'), make('span.meta'), make('span.why'));
	section.tiles.set(member.name, tile);
	return tile;
}

/** Updates a tile, and returns the length of its name. */
function fillTile(section, tile, member) {
	const topology = member.topologies.find(({ name, connection }) => section.isService ? connection !== 'none' : name === section.name);
	const connection = topology?.connection ?? 'none';
	const [form, name, meta, why] = tile.children;
	const isCard = section.box.dataset.size === 'cards';
	const reason = reasonOf(member);
	setAttribute(tile, 'data-state', member.state);
	setAttribute(tile, 'data-connection', connection);
	setAttribute(tile, 'data-self', member.self ? 'self' : '');
	setAttribute(tile, 'aria-selected', member.name === selected);
	setAttribute(form, 'data-state', member.state);
	const short = isCard ? member.name : section.shorten(member.name);
	setText(name, short);
	setAttribute(tile, 'title', isCard ? '' : `${member.name}\n${member.state} since ${moment(member.since)}${reason ? `\n${reason}` : ''}`);
	setAttribute(tile, 'aria-label', [member.name, member.self ? 'this node' : '', member.state, connection === 'none' ? '' : `connection ${connection}`, member.state === 'up' ? '' : reason].filter(Boolean).join(', '));
	if (isCard) {
		if (meta.dataset.of !== `${member.state} ${member.since} ${connection} ${member.self}`) {
			meta.dataset.of = `${member.state} ${member.since} ${connection} ${member.self}`;
			const rest = [connection === 'none' ? '' : ` · connection ${connection}`, member.self ? ' · this node' : ''].join('');
			meta.replaceChildren(`${member.state} `, ticking(member.since, 'for'), rest);
		}
		setText(why, member.state === 'up' ? '' : reason);
	} else if (meta.firstChild) {
		meta.replaceChildren();
		delete meta.dataset.of;
		setText(why, '');
	}
	return short.length;
}

/** Updates the tiles of changed members, if no tile moves. */
function renderTiles() {
	let flashes = 0;
	for (const name of dirty.names) {
		const member = members.get(name);
		if (!member) continue;
		for (const key of sectionsOf(member)) {
			const section = sections.get(key);
			const tile = section?.tiles.get(name);
			if (!tile) {
				// The member has no tile, because there are too many. If it is not up, it replaces another one.
				if (section && member.state !== 'up') return renderMap();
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

function moveInMap(tile, key) {
	const tiles = [...id('map').querySelectorAll('.tile')];
	const at = tiles.indexOf(tile);
	if (key === 'ArrowLeft') return tiles[at - 1];
	if (key === 'ArrowRight') return tiles[at + 1];
	if (key === 'Home') return tiles[0];
	if (key === 'End') return tiles.at(-1);
	const here = tile.getBoundingClientRect();
	const step = key === 'ArrowUp' ? -1 : 1;
	let best, least, top;
	for (let index = at + step; tiles[index]; index += step) {
		const there = tiles[index].getBoundingClientRect();
		if (Math.abs(there.top - here.top) < 2) continue;
		top ??= there.top;
		if (Math.abs(there.top - top) > 2) break;
		const far = Math.abs(there.left - here.left);
		if (best && far >= least) continue;
		[best, least] = [tiles[index], far];
	}
	return best;
}

on(id('map'), 'keydown', (event) => {
	const tile = event.target.closest('.tile');
	if (!tile || isChord(event)) return;
	if (!['ArrowLeft', 'ArrowRight', 'ArrowUp', 'ArrowDown', 'Home', 'End'].includes(event.key)) return;
	event.preventDefault();
	const next = moveInMap(tile, event.key);
	if (!next) return;
	focusTile(next);
	if (selected !== undefined) select(next.dataset.name);
});

function focusTile(tile) {
	for (const other of tile.parentElement.querySelectorAll('[tabindex="0"]')) other.setAttribute('tabindex', '-1');
	tile.setAttribute('tabindex', '0');
	tile.focus();
	tile.scrollIntoView({ block: 'nearest' });
}

on(id('map'), 'click', (event) => {
	const tile = event.target.closest('.tile');
	if (!tile) return;
	focusTile(tile);
	select(tile.dataset.name);
});

// Table

const COLUMNS = [
	{ title: 'State', key: (member) => STATES.indexOf(member.state) },
	{ title: 'Name', key: (member) => member.name },
	{ title: 'Since', key: (member) => -Date.parse(member.since) },
	{ title: 'Connections', key: (member) => connectionsOf(member) },
	{ title: 'Addresses', key: (member) => member.addresses.join(' ') },
	{ title: 'Version', key: (member) => versions[member.name] ?? '' },
	{ title: 'Reason', key: reasonOf },
];
const table = { order: [], column: 1, descending: false, isStale: true, cost: 0, sortedAt: 0, timer: 0, rows: [], current: 0 };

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
function renderTable() {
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
		const keyed = [];
		for (const member of members.values()) if (isShown(member)) keyed.push([key(member), member.name]);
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

function fillRow({ element, cells, form, state, name, self }, member, index) {
	element.style.transform = `translateY(${index * ROW_PX}px)`;
	setAttribute(element, 'id', `row-${index}`);
	setAttribute(element, 'aria-rowindex', index + 2);
	setAttribute(element, 'aria-selected', member.name === selected);
	setAttribute(element, 'data-name', member.name);
	element.classList.toggle('current', index === table.current);
	setAttribute(form, 'data-state', member.state);
	setText(state, member.state);
	setText(name, member.name);
	setText(self, member.self ? 'this node' : '');
	if (cells[2].firstChild?.getAttribute('datetime') !== member.since) cells[2].replaceChildren(ticking(member.since, 'age'));
	[connectionsOf(member), member.addresses.join(' '), versions[member.name], reasonOf(member)].forEach((text, offset) => {
		setText(cells[3 + offset], text || '–');
		setAttribute(cells[3 + offset], 'title', text);
	});
}

on(id('table'), 'scroll', () => requestAnimationFrame(renderRows), { passive: true });
new ResizeObserver(() => shown.view === 'table' && renderRows()).observe(id('table'));
on(id('table'), 'click', (event) => {
	const row = event.target.closest('.rows .row');
	if (!row) return;
	table.current = table.order.indexOf(row.dataset.name);
	select(row.dataset.name);
});
on(id('table'), 'keydown', (event) => {
	if (event.target !== id('table') || isChord(event)) return;
	const box = id('table');
	const page = Math.max(1, Math.floor(box.clientHeight / ROW_PX) - 2), last = table.order.length - 1;
	const to = { ArrowUp: table.current - 1, ArrowDown: table.current + 1, PageUp: table.current - page, PageDown: table.current + page, Home: 0, End: last }[event.key];
	if (to !== undefined) {
		event.preventDefault();
		table.current = Math.min(Math.max(0, to), Math.max(0, last));
		const top = table.current * ROW_PX, room = box.clientHeight - 2 * ROW_PX;
		if (top < box.scrollTop) box.scrollTop = top;
		else if (top > box.scrollTop + room) box.scrollTop = top - room;
		renderRows();
		if (selected !== undefined) select(table.order[table.current]);
	} else if (event.key === 'Enter' || event.key === ' ') {
		event.preventDefault();
		if (table.order[table.current]) select(table.order[table.current]);
	}
});

// Events

const eventsShown = { words: [], isPaused: false, drawn: 0 };

function renderEvents() {
	setText(id('events-count'), num(received));
	const waiting = received - eventsShown.drawn;
	setText(id('pause'), eventsShown.isPaused ? `Resume${waiting ? ` (${num(waiting)} new)` : ''}` : 'Pause');
	if (eventsShown.isPaused && !dirty.rebuildEvents) return;
	const list = id('events');
	const isOne = ({ type, node, topology, state, reason }) =>
		!eventsShown.words.length || has(`${type} ${node ?? ''} ${topology ?? ''} ${state ?? ''} ${reason}`.toLowerCase(), eventsShown.words);
	const rows = [];
	const news = dirty.rebuildEvents ? events.length : Math.min(waiting, events.length);
	for (let index = events.length - 1; index >= events.length - news && rows.length < EVENT_ROWS_MAX; index -= 1) {
		if (isOne(events[index])) rows.push(eventRow(events[index]));
	}
	if (dirty.rebuildEvents) list.replaceChildren(...rows);
	else if (rows.length) list.prepend(...rows);
	while (list.children.length > EVENT_ROWS_MAX) list.lastChild.remove();
	eventsShown.drawn = received;
	dirty.rebuildEvents = false;
}

function eventRow({ type, at, node, changed, state, topology, reason, names }) {
	const about = node ? make('button.node-name', { 'data-name': node }, node) : names || topology || '';
	const detail = [node && topology ? topology : '', state && !['node_up', 'node_down'].includes(type) ? state : '', changed && `changed: ${changed.join(', ')}`, reason].filter(Boolean).join(' · ');
	return make('li', { 'data-kind': type },
		make('time', { datetime: at, title: moment(at) }, clockOrDay(at)),
		make('span', 0, make('span.kind', 0, type), ' ', about),
		make('span.detail', { title: reason }, detail));
}

on(id('events'), 'click', (event) => {
	const name = event.target.closest('.node-name')?.dataset.name;
	if (name) select(name);
});
on(id('pause'), 'click', () => {
	eventsShown.isPaused = !eventsShown.isPaused;
	setAttribute(id('pause'), 'aria-pressed', eventsShown.isPaused);
	dirty.rebuildEvents = !eventsShown.isPaused;
	draw();
});
on(id('events-filter'), 'input', (event) => {
	eventsShown.words = wordsOf(event.target.value);
	dirty.rebuildEvents = true;
	draw();
});

// Topologies and plugins

const cards = new Map();

function renderTopologies() {
	const box = id('topologies');
	setText(id('topologies-count'), num(topologies.length));
	topologies.forEach((topology, index) => {
		const card = cards.get(topology.name) ?? addCard(topology.name);
		fillCard(card, topology);
		const there = box.children[index];
		if (there !== card.element) box.insertBefore(card.element, there ?? null);
	});
	for (const [name, card] of cards) {
		if (topologies.some((topology) => topology.name === name)) continue;
		card.element.remove();
		cards.delete(name);
	}
	if (!topologies.length) setText(box, 'No topology is configured.');
}

function addCard(name) {
	if (!cards.size) id('topologies').replaceChildren();
	const part = { members: make('span'), health: healthMark(), ways: make('span'), numbers: make('p.facts'), reason: make('p.reason'),
		help: make('pre'), missing: make('p.reason'), unmanaged: make('p.reason'), counters: make('dl.pairs') };
	part.more = make('details', { hidden: '' }, make('summary', 0, 'What to do'), part.help);
	part.counts = make('details', { hidden: '' }, make('summary', 0, 'Counters'), part.counters);
	part.element = make('article.card', { 'aria-label': `Topology ${name}` }, make('header', 0, make('h3', 0, name), part.health),
		make('p.facts', 0, part.ways), part.numbers, part.reason, part.more, part.missing, part.unmanaged, part.counts);
	cards.set(name, part);
	return part;
}

function reportText(topology) {
	if (topology.last_report) return ['report ', ticking(topology.last_report)];
	if (topology.seeds_answer === undefined) return ['no report yet'];
	return [topology.seeds_answer ? 'seeds answer' : 'no seed answers'];
}

function fillCard(part, topology) {
	setAttribute(part.element, 'data-healthy', HEALTHY.includes(topology.health) ? 'yes' : 'no');
	showHealth(part.health, topology.health);
	setText(part.ways, `${waysOf(topology)}${topology.plugin ? ` · ${fileName(topology.plugin)}` : ''}`);
	setText(part.members, count(topology.members, 'member'));
	part.numbers.replaceChildren(
		part.members,
		make('span', 0, `${topology.health} `, ticking(topology.since, 'for')),
		make('span', 0, ...reportText(topology)),
		...(topology.restarts ? [make('span', 0, count(topology.restarts, 'restart'))] : []));
	setText(part.reason, topology.reason ?? '');
	part.reason.hidden = !topology.reason;
	setText(part.help, topology.help ?? '');
	part.more.hidden = !topology.help;
	part.missing.replaceChildren(...topology.missing.slice(0, LIST_MAX).map((node) => make('span', 0, `${node.name}: `, ...missingText(node), ' ')));
	part.missing.hidden = !topology.missing.length;
	setText(part.unmanaged, `Unmanaged connections: ${few(topology.unmanaged, LIST_MAX)}`);
	part.unmanaged.hidden = !topology.unmanaged.length;
	const counters = Object.entries(topology.counters).slice(0, LIST_MAX);
	part.counters.replaceChildren(...counters.flatMap(([name, number]) => [make('dt', 0, name), make('dd', 0, num(number))]));
	part.counts.hidden = !counters.length;
}

let topologiesTimer = 0;
function refreshTopologies() {
	topologiesTimer ||= setTimeout(async () => {
		topologiesTimer = 0;
		const [response, daemon] = await Promise.all([request('v1/topologies'), request('v1/daemon')]);
		if (!response) return;
		versions = daemon?.member_versions ?? {};
		renderTable();
		const before = topologies.map(({ name }) => name).join(' ');
		topologies = response.topologies;
		hasTopologies = true;
		if (before !== topologies.map(({ name }) => name).join(' ')) dirty.structure = true;
		renderTopologies();
		if (dirty.structure) renderMap();
		for (const section of sections.values()) renderSectionHead(section);
		dirty.summary = true;
		draw();
	}, hasTopologies ? COALESCE_MS : 0);
}

async function refreshPlugins() {
	const response = await request('v1/plugins');
	const list = response?.plugins;
	id('plugins-panel').hidden = !Array.isArray(list);
	if (!Array.isArray(list)) return;
	const rejections = list.filter(({ rejected }) => rejected).length;
	setText(id('plugins-count'), num(list.length) + (rejections ? `, ${num(rejections)} rejected` : ''));
	if (rejections) id('plugins-panel').open = true;
	id('plugins').replaceChildren(...list.slice(0, LIST_MAX).map((plugin) => {
		const { file, rejected } = plugin;
		const use = plugin.used_by?.length ? `used by ${few(plugin.used_by, 8)}` : '';
		const offers = [...plugin.strategies ?? [], ...plugin.connectors ?? []].join(', ');
		return make('li', 0, make('b', 0, plugin.plugin ?? fileName(file)), ` ${plugin.version ?? ''} · ${file ? fileName(file) : 'built in'}`,
			make('div.note', 0, [offers, plugin.trust === 'pinned' && 'pinned', use].filter(Boolean).join(' · ')),
			rejected && make('div.rejected', 0, `rejected: ${rejected.reason}`));
	}));
}

// Explanation of a node

let selected;
let explanationTimer = 0, explained = '';

function select(name) {
	const isNew = name !== selected;
	selected = name;
	id('drawer').hidden = name === undefined;
	for (const section of sections.values()) {
		for (const [other, tile] of section.tiles) setAttribute(tile, 'aria-selected', other === name);
	}
	if (shown.view === 'table') renderRows();
	if (name === undefined || !isNew) return;
	setText(id('drawer-name'), name);
	explained = '';
	id('drawer-body').replaceChildren(make('p.note', 0, 'Loading …'));
	id('drawer-body').scrollTop = 0;
	refreshExplanation();
}

function refreshExplanation() {
	explanationTimer ||= setTimeout(async () => {
		explanationTimer = 0;
		const name = selected;
		if (name === undefined) return;
		const response = await request(`v1/members/${encodeURIComponent(name)}`, { acceptsNotFound: true });
		const text = JSON.stringify(response);
		// An unchanged text is not replaced, so that the user can select and copy it.
		if (name !== selected || text === explained || response === undefined) return;
		explained = text;
		id('drawer-body').replaceChildren(...(response.detail ? [make('p.note', 0, response.detail)] : explanation(response)));
	}, explained ? COALESCE_MS : 0);
}

const pairs = (list) => make('dl.pairs', 0, ...list.filter(([, value]) => value !== undefined && value !== null && value !== '')
	.flatMap(([name, value]) => [make('dt', 0, name), make('dd', 0, value)]));

/** Why a missing node is still a member, and until when. */
const missingText = ({ reason, removed_at: at }) => at ? [`${reason}; it is removed `, ticking(at, 'in'), ' unless it is reported again.'] : [`${reason}.`];

/** Meaning of each result of the failure detector. */
const LIVENESS = {
	alive: 'Its daemon answers.',
	unanswered: 'Its daemon has not answered. "cluster-host doctor" finds the cause.',
	unreachable: 'Its machine does not answer.',
	stopped: 'Its machine is running, but its daemon has stopped.',
	frozen: 'Its machine is running, but the node or its daemon does not answer.',
};

function failureDetector({ failure_detector: result, failure_detector_address: address, answers_only_by_tcp: isOnlyTcp, daemon_version: version, disconnect, damped_until: dampedUntil }) {
	if (!result) return [];
	return [make('h3', 0, 'Failure detector'), make('div.fact-box', 0, make('h4', 0, result), pairs([
		['meaning', LIVENESS[result]], ['address', address], ['version', version],
		['warning', isOnlyTcp ? 'It answers only over TCP. Open its port for UDP too.' : ''],
		['connection', disconnect],
		['up again', dampedUntil && ticking(dampedUntil, 'in')]]))];
}

function explanation({ member, reported_by: reports, connections, ...detector }) {
	const parts = [];
	if (member) {
		parts.push(make('p.lead', 0, make('i.mark', { 'data-state': member.state }), make('b', 0, member.state), ' ', ticking(member.since, 'for'), member.self ? ' · this node' : ''));
		parts.push(pairs([['reason', reasonOf(member)], ['addresses', member.addresses.join(' ')], ['incarnation', member.incarnation === null ? '' : String(member.incarnation)],
			...Object.entries(member.attributes).slice(0, LIST_MAX)]));
	} else {
		parts.push(make('p', 0, 'This node is not a member.'));
	}
	parts.push(...failureDetector(detector), make('h3', 0, 'Reported by'));
	if (!reports.length) parts.push(make('p.note', 0, member?.self ? 'This is the local node.' : 'No topology reports this node.'));
	for (const report of reports.slice(0, LIST_MAX)) {
		parts.push(make('div.fact-box', 0, make('h4', 0, report.topology), pairs([
			['reported', ticking(report.since, 'for')], ['last report', ticking(report.renewed_at)],
			['expires', report.expires_at && ticking(report.expires_at, 'in')],
			['missing', report.missing && make('span', 0, ...missingText(report.missing))], ['leaving', report.node.leaving ? 'yes' : ''],
			['addresses', report.node.addresses.join(' ')]])));
	}
	parts.push(make('h3', 0, 'Connections'));
	if (!connections.length) parts.push(make('p.note', 0, member?.self ? 'The local node needs no connection.' : 'Its topologies have no connector.'));
	for (const connection of connections.slice(0, LIST_MAX)) {
		const attempts = connection.attempts.toReversed().slice(0, LIST_MAX).map(({ at, reason }) =>
			make('li', 0, make('time', { datetime: at, title: moment(at) }, clock(at)), reason ?? 'connected'));
		parts.push(make('div.fact-box', 0, make('h4', 0, `${connection.connector}: ${connection.state}`), pairs([
			['since', ticking(connection.since)], ['failures', connection.failures ? String(connection.failures) : ''],
			['next attempt', connection.awaits_heartbeat ? 'after its next heartbeat' : connection.next_attempt && ticking(connection.next_attempt, 'in')], ['retained', connection.retained_reason]]),
			attempts.length ? make('ol.attempts', { 'aria-label': 'Attempts, newest first' }, ...attempts) : null));
	}
	return parts;
}

on(id('drawer-close'), 'click', closeDrawer);

function closeDrawer() {
	const name = selected;
	select(undefined);
	if (shown.view === 'table') id('table').focus();
	else [...sections.values()].map((section) => section.tiles.get(name)).find(Boolean)?.focus();
}

// Connection to the daemon

let token = sessionStorage.getItem('token') ?? '';

const headers = (more = {}) => token ? { ...more, authorization: `Bearer ${token}` } : more;

/** Returns the body at a path, by default as JSON, or nothing. */
async function request(path, { acceptsNotFound = false, read = (response) => response.json() } = {}) {
	try {
		const response = await fetch(path, { headers: headers(), cache: 'no-store', signal: AbortSignal.timeout(15_000) });
		if (!response.ok && !(acceptsNotFound && response.status === 404)) return undefined;
		return await read(response);
	} catch {
		return undefined;
	}
}

/** Creates a parser of server-sent events. The parts of a long line, such as a resync, are joined once. */
function sseParser(onEvent) {
	let parts = [], data = [];
	const line = (text) => {
		if (text === '') {
			if (data.length) onEvent(JSON.parse(data.join('\n')));
			data = [];
		} else if (text.startsWith('data:')) {
			data.push(text.slice(text[5] === ' ' ? 6 : 5));
		}
	};
	return (chunk) => {
		if (!chunk.includes('\n')) return void parts.push(chunk);
		const lines = chunk.split('\n');
		lines[0] = parts.join('') + lines[0];
		parts = [lines.pop()];
		for (const text of lines) line(text.endsWith('\r') ? text.slice(0, -1) : text);
	};
}

class RequestError extends Error {
	constructor(status, detail) {
		super(detail);
		this.status = status;
	}
}

/** Receives the events after the last one, until the stream ends. */
async function follow(connected) {
	const stop = new AbortController();
	let watchdog;
	const alive = () => {
		clearTimeout(watchdog);
		watchdog = setTimeout(() => stop.abort(new Error(`The daemon sent nothing for ${span(SILENCE_MAX_MS)}`)), SILENCE_MAX_MS);
	};
	alive();
	try {
		const requestHeaders = headers(cursor ? { accept: 'text/event-stream', 'last-event-id': cursor } : { accept: 'text/event-stream' });
		const response = await fetch('v1/events', { headers: requestHeaders, cache: 'no-store', signal: stop.signal });
		if (!response.ok) {
			const problem = await response.json().catch(() => ({}));
			throw new RequestError(response.status, problem.detail ?? `The daemon responded with ${response.status}`);
		}
		connected();
		const parse = sseParser(apply);
		const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
		for (let began = performance.now();;) {
			const { done, value } = await reader.read();
			if (done) throw new Error('The daemon ended the connection');
			alive();
			asOf = Date.now();
			parse(value);
			if (performance.now() - began > SLICE_MS) {
				await new Promise((resolve) => setTimeout(resolve));
				began = performance.now();
			}
		}
	} finally {
		clearTimeout(watchdog);
		stop.abort();
	}
}

async function live() {
	for (let wait = RETRY_FIRST_MS;;) {
		try {
			await follow(() => {
				wait = RETRY_FIRST_MS;
				isLive = true;
				hasTopologies = false;
				root.classList.remove('lost');
				id('banner').hidden = true;
				dirty.summary = true;
				refreshTopologies();
				refreshPlugins();
				refreshExplanation();
				draw();
			});
		} catch (error) {
			isLive = false;
			dirty.summary = true;
			draw();
			if (error.status === 401) {
				await askForToken(error.message);
				continue;
			}
			// Browsers throw the same TypeError for every failure below HTTP.
			const why = error instanceof TypeError ? 'No process listens at its address' : error.message;
			await lost(why, wait);
			wait = Math.min(wait * 2, RETRY_MAX_MS);
		}
	}
}

/** Shows the error, and waits until the next attempt. */
function lost(why, wait) {
	root.classList.add('lost');
	id('banner').hidden = false;
	setText(id('banner-what'), cursor ? `Disconnected from cluster-host. This page shows the state of ${clock(asOf)}.` : 'Cannot reach cluster-host.');
	setText(id('banner-why'), `${why}.`);
	const until = Date.now() + wait;
	return new Promise((resolve) => {
		const show = () => {
			const left = until - Date.now();
			setText(id('banner-when'), left > 0 ? `Next attempt in ${Math.ceil(left / 1000)} s` : 'Connecting …');
			if (left <= 0) go();
		};
		const go = () => {
			clearInterval(timer);
			setText(id('banner-when'), 'Connecting …');
			id('banner-now').onclick = null;
			resolve();
		};
		const timer = setInterval(show, 250);
		id('banner-now').onclick = go;
		show();
	});
}

function askForToken(why) {
	const dialog = id('token');
	setText(id('token-why'), why);
	id('token-value').value = '';
	if (!dialog.open) dialog.showModal();
	return new Promise((resolve) => {
		// If the dialog is closed without a token, the next response opens it again.
		dialog.addEventListener('close', () => {
			token = id('token-value').value.trim();
			sessionStorage.setItem('token', token);
			resolve();
		}, { once: true });
	});
}

// Controls

const chips = new Map(STATES.map((state) => {
	const number = make('b');
	const chip = make('button', { 'aria-pressed': 'true', 'data-state': state }, make('i.mark', { 'data-state': state }), number, ` ${state}`);
	on(chip, 'click', () => {
		if (shown.states.has(state)) shown.states.delete(state);
		else shown.states.add(state);
		setAttribute(chip, 'aria-pressed', shown.states.has(state));
		dirty.structure = true;
		draw();
	});
	id('states').append(chip);
	return [state, { chip, number }];
}));

on(id('filter'), 'input', (event) => {
	shown.words = wordsOf(event.target.value);
	table.sortedAt = 0;
	dirty.structure = true;
	draw();
});

function view(name) {
	shown.view = name;
	id('map').hidden = name !== 'map';
	id('table').hidden = name !== 'table';
	setAttribute(id('view-map'), 'aria-pressed', name === 'map');
	setAttribute(id('view-table'), 'aria-pressed', name === 'table');
	renderTable();
}
on(id('view-map'), 'click', () => view('map'));
on(id('view-table'), 'click', () => view('table'));

const THEMES = ['system', 'light', 'dark'];
function theme(name) {
	if (name === 'system') root.removeAttribute('data-theme');
	else root.setAttribute('data-theme', name);
	setText(id('theme'), `Theme: ${name}`);
	setAttribute(id('theme'), 'aria-label', `Theme: ${name}`);
	localStorage.setItem('theme', name);
}
on(id('theme'), 'click', () => theme(THEMES[(THEMES.indexOf(localStorage.getItem('theme') ?? 'system') + 1) % THEMES.length]));
theme(THEMES.includes(localStorage.getItem('theme')) ? localStorage.getItem('theme') : 'system');

on(id('help-open'), 'click', () => id('help').showModal());

const KEYS = {
	'/': () => id('filter').focus(),
	'?': () => id('help').showModal(),
	m: () => view('map'),
	t: () => view('table'),
	p: () => id('pause').click(),
};

on(document, 'keydown', (event) => {
	if (isChord(event) || document.querySelector('dialog[open]')) return;
	const isTyping = event.target.matches('input');
	if (event.key === 'Escape') {
		if (isTyping && event.target.value) {
			event.target.value = '';
			event.target.dispatchEvent(new Event('input'));
			event.preventDefault();
		} else if (selected !== undefined) {
			closeDrawer();
		} else {
			event.target.blur?.();
		}
	} else if (!isTyping && KEYS[event.key]) {
		event.preventDefault();
		KEYS[event.key]();
	} else if (event.key === 'ArrowDown' && event.target === id('filter')) {
		event.preventDefault();
		if (shown.view === 'table') id('table').focus();
		else id('map').querySelector('.tile')?.focus();
	}
});

setInterval(() => {
	if (document.hidden || !isLive) return;
	for (const element of document.querySelectorAll('[data-tick]')) tick(element);
}, 1000);
setInterval(() => isLive && !document.hidden && refreshPlugins(), 60_000);
setInterval(() => {
	if (document.hidden || !isLive) return;
	refreshTopologies();
	refreshStatus();
	if (selected !== undefined) refreshExplanation();
}, REFRESH_MS);

live();
