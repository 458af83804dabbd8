// The headline, and the number of members in each state.

import { HEALTHY, STATES, cluster, machineOf, members, stateOf } from './cluster.js';
import { id, make, on, setAttribute, setText } from './dom.js';
import { shown } from './filter.js';
import { dirty, draw } from './frame.js';
import { freshness, isLive } from './freshness.js';
import { missingCount, missingGroups } from './missing.js';
import { count, few, num } from './text.js';
import { clockOrMoment } from './time.js';

/** Limits for each kind of cause, which keep the members on the first screen. The panels have the rest. */
const CAUSES_MAX = 3, CAUSE_CHARS_MAX = 300;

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

let lastLiveText = '';

/** @param {string[]} lostServices */
export function renderSummary(lostServices) {
	const number = Object.fromEntries(STATES.map((state) => [state, 0]));
	const notUp = [];
	let self;
	for (const member of members.values()) {
		const state = stateOf(member);
		number[state] = (number[state] ?? 0) + 1;
		if (member.state !== 'up') notUp.push(member);
		if (member.self) self = member;
	}
	for (const [state, { chip, number: label }] of chips) {
		chip.hidden = state === 'unconfirmed' && !number[state];
		setText(label, num(number[state]));
		setAttribute(chip, 'aria-label', `${count(number[state], 'member')} ${state}`);
	}
	notUp.sort(byUrgency);
	const [status, text] = isLive() ? summaryOf(notUp.map(({ name }) => name), lostServices) : notLiveSummary();
	if (isLive()) lastLiveText = text;
	setAttribute(id('badge'), 'data-status', status);
	setText(id('verdict'), text);
	setText(id('causes'), isLive() ? causes(notUp.length > 0, self) : '');
	const symbol = { waiting: '…', healthy: '✓', lost: '?' }[status] ?? '!';
	document.title = `${symbol} ${text}`.slice(0, 120);
	renderFacts(self);
}

/**
 * Puts the members that are down first, beginning with the latest failure.
 * @param {Api.Member} a
 * @param {Api.Member} b
 */
function byUrgency(a, b) {
	if (a.state === 'down' && b.state === 'down') return Date.parse(b.since) - Date.parse(a.since);
	return Number(b.state === 'down') - Number(a.state === 'down');
}

/** @returns {[status: string, text: string]} */
function notLiveSummary() {
	const { phase } = freshness;
	if (phase === 'paused') return ['waiting', 'Paused while this tab is hidden'];
	if (phase === 'connecting') return ['waiting', 'Connecting …'];
	const what = phase === 'lost' ? 'Disconnected' : 'Out of date';
	if (lastLiveText) return ['lost', `${what}. Last status: ${lastLiveText}`];
	return phase === 'lost' ? ['lost', what] : ['waiting', 'Connecting …'];
}

/**
 * @param {string[]} notUp
 * @param {string[]} lostServices
 * @returns {[status: string, text: string]}
 */
function summaryOf(notUp, lostServices) {
	const unhealthy = unhealthyTopologies();
	/** @param {Api.Topology} topology */
	const missingOf = (topology) => missingGroups(topology).filter(({ cause }) => cause === 'not_listed' || cause === 'no_nodes');
	const withMissing = cluster.topologies.filter((topology) => missingOf(topology).length > 0);
	const problems = cluster.isIsolated ? ['Isolated: no other member answers, so this machine may be cut off'] : [];
	if (lostServices.length) problems.push(`no instance of ${few(lostServices, 3)} is up`);
	if (notUp.length) problems.push(`${num(notUp.length)} of ${count(members.size, 'member')} not up: ${few(notUp, 3)}`);
	if (unhealthy.length) {
		const others = unhealthy.length > 1 ? ` and ${unhealthy.length - 1} more` : '';
		problems.push(`topology ${unhealthy[0].name} is ${unhealthy[0].health}${others}`);
	}
	if (withMissing.length) {
		problems.push(`${missingCount(withMissing.flatMap(missingOf))} no longer reported by ${few(withMissing.map(({ name }) => name), 2)}`);
	}
	const unwatched = [...new Set(cluster.topologies.flatMap((topology) => topology.unwatched ?? []))];
	if (unwatched.length) problems.push(`not watched by the failure detector: ${few(unwatched, 3)}`);
	const urgent = urgentWarnings().map(({ name }) => name);
	if (urgent.length) problems.push(`${count(urgent.length, 'warning')}: ${few([...new Set(urgent)], 3)}`);
	const unconfirmed = [...members.values()].filter((member) => stateOf(member) === 'unconfirmed').map(({ name }) => name);
	const doubts = unconfirmed.length ? [`${num(unconfirmed.length)} of ${count(members.size, 'member')} unconfirmed: ${few(unconfirmed, 3)}`] : [];
	const starting = cluster.topologies.find(({ health }) => health === 'starting');
	if (starting) doubts.push(`topology ${starting.name} is starting`);
	if (problems.length || doubts.length) {
		const text = [...problems, ...doubts].join(' · ');
		const status = lostServices.length || (notUp.length * 2 >= members.size && notUp.length) ? 'broken' : 'degraded';
		return [problems.length ? status : 'waiting', text[0].toUpperCase() + text.slice(1)];
	}
	if (!cluster.isComplete) return ['waiting', 'Members may be missing, because a topology has not answered yet'];
	if (members.size === 0) return ['waiting', 'No members yet'];
	return ['healthy', members.size === 1 ? 'Healthy: 1 member, up' : `Healthy: ${num(members.size)} members, all up`];
}

const unhealthyTopologies = () => cluster.topologies.filter(({ health }) => !HEALTHY.includes(health));

/** Advice about the config file doesn't make a cluster unhealthy, and the members already show a hold. */
const urgentWarnings = () => cluster.warnings.filter(({ name, result, affected }) => !affected && (name !== 'config' || result === 'fail'));

/**
 * Returns a line for each reason why members aren't up, each failing topology and each urgent warning.
 * @param {boolean} hasNotUp The daemon's causes arrive a moment after the events.
 * @param {Api.Member | undefined} self
 */
function causes(hasNotUp, self) {
	const ofMembers = cluster.causes.map(({ name, message }) => name === 'machine' && self ? `${machineOf(self)}: ${message}` : message);
	const kinds = [
		hasNotUp ? ofMembers : [],
		unhealthyTopologies().map(({ name, health, reason }) => `${name}: ${reason ?? health}`),
		urgentWarnings().map(({ message }) => message),
	];
	const lines = kinds.flatMap((all) => all.slice(0, CAUSES_MAX)).map((text) => {
		const [line] = text.split('\n');
		return line.length > CAUSE_CHARS_MAX ? `${line.slice(0, CAUSE_CHARS_MAX)} …` : line;
	});
	const left = kinds.flat().length - lines.length;
	return [...lines, ...(left ? [`… and ${count(left, 'other cause')}`] : [])].join('\n');
}

/** @param {Api.Member | undefined} self */
function renderFacts(self) {
	setText(id('self'), self?.name ?? (cluster.epoch ? 'none' : '–'));
	setText(id('revision'), cluster.epoch ? `${cluster.revision}` : '–');
	setText(id('as-of'), isLive() ? 'live' : freshness.confirmedAt ? `as of ${clockOrMoment(freshness.confirmedAt)}` : '');
}
