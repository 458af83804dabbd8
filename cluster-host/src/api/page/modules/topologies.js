// The topologies panel.

import { HEALTHY, cluster } from './cluster.js';
import { id, make, setAttribute, setText } from './dom.js';
import { healthMark, showHealth } from './health.js';
import { groupText, missingGroups } from './missing.js';
import { LIST_MAX, count, few, fileName, num } from './text.js';
import { ticking } from './time.js';

/**
 * @typedef {Record<'element' | 'members' | 'health' | 'ways' | 'numbers' | 'reason' | 'more' | 'help' | 'missing' | 'unmanaged' | 'counts' | 'counters', HTMLElement>} Card
 */

/** @type {Map<string, Card>} */
const cards = new Map();

export function renderTopologies() {
	const box = id('topologies');
	setText(id('topologies-count'), num(cluster.topologies.length));
	cluster.topologies.forEach((topology, index) => {
		const card = cards.get(topology.name) ?? addCard(topology.name);
		fillCard(card, topology);
		const there = box.children[index];
		if (there !== card.element) box.insertBefore(card.element, there ?? null);
	});
	for (const [name, card] of cards) {
		if (cluster.topologies.some((topology) => topology.name === name)) continue;
		card.element.remove();
		cards.delete(name);
	}
	if (!cluster.topologies.length) setText(box, 'No topology is configured.');
}

/** @param {string} name */
function addCard(name) {
	if (!cards.size) id('topologies').replaceChildren();
	const part = { members: make('span'), health: healthMark(), ways: make('span'), numbers: make('p.facts'), reason: make('p.reason'),
		help: make('pre'), missing: make('p.reason'), unmanaged: make('p.reason'), counters: make('dl.pairs') };
	const more = make('details', { hidden: '' }, make('summary', 0, 'What to do'), part.help);
	const counts = make('details', { hidden: '' }, make('summary', 0, 'Counters'), part.counters);
	const element = make('article.card', { 'aria-label': `Topology ${name}` }, make('header', 0, make('h3', 0, name), part.health),
		make('p.facts', 0, part.ways), part.numbers, part.reason, more, part.missing, part.unmanaged, counts);
	const card = { ...part, more, counts, element };
	cards.set(name, card);
	return card;
}

/** @param {Api.Topology} topology */
function reportText(topology) {
	if (topology.last_report) return ['report ', ticking(topology.last_report)];
	if (topology.seeds_answer === undefined) return ['no report yet'];
	return [topology.seeds_answer ? 'seeds answer' : 'no seed answers'];
}

/**
 * @param {Card} part
 * @param {Api.Topology} topology
 */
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
	part.missing.replaceChildren(...missingGroups(topology).map((group) => make('span', 0, ...groupText(group))));
	part.missing.hidden = !topology.missing.length;
	setText(part.unmanaged, `Unmanaged connections: ${few(topology.unmanaged, LIST_MAX)}`);
	part.unmanaged.hidden = !topology.unmanaged.length;
	const counters = Object.entries(topology.counters).slice(0, LIST_MAX);
	part.counters.replaceChildren(...counters.flatMap(([name, number]) => [make('dt', 0, name), make('dd', 0, num(number))]));
	part.counts.hidden = !counters.length;
}

/** @param {Api.Topology} topology */
export const waysOf = ({ strategy, connector }) => `${strategy} → ${connector === 'none' ? 'no connector' : connector}`;
