// Explains why a node is or is not a member.

import { reasonOf, stateOf } from './cluster.js';
import { make } from './dom.js';
import { missingText } from './missing.js';
import { LIST_MAX } from './text.js';
import { clock, moment, ticking } from './time.js';

/** @param {[string, import('./dom.js').Child][]} list */
const pairs = (list) => make('dl.pairs', 0, ...list.filter(([, value]) => value !== undefined && value !== null && value !== '')
	.flatMap(([name, value]) => [make('dt', 0, name), make('dd', 0, value)]));

/**
 * Returns a member's state, and how long it has lasted. An unconfirmed member's `since` says when it came up.
 * @param {Api.Member} member
 */
export function stateText(member) {
	const state = stateOf(member);
	return state === 'unconfirmed' ? [state] : [state, ' ', ticking(member.since, 'for')];
}

/**
 * Returns all attributes. Their values are elements, so that `pairs` keeps the empty ones too.
 * @param {Api.Member} member
 * @returns {[string, HTMLElement][]}
 */
const attributesOf = (member) => Object.entries(member.attributes).map(([key, value]) => [key, make('span', 0, value)]);

/** Meaning of each result of the failure detector. */
const LIVENESS = {
	alive: 'Its daemon answers.',
	unanswered: 'Its daemon has not answered. "cluster-host doctor" finds the cause.',
	unreachable: 'Its machine does not answer.',
	stopped: 'Its machine is running, but its daemon has stopped.',
	frozen: 'Its machine is running, but the node or its daemon does not answer.',
};

/** @param {Omit<Api.Explanation, 'member' | 'reported_by' | 'connections'>} explanation */
function failureDetector({ failure_detector: result, failure_detector_address: address, answers_only_by_tcp: isOnlyTcp, daemon_version: version, disconnect, damped_until: dampedUntil }) {
	if (!result) return [];
	return [make('h3', 0, 'Failure detector'), make('div.fact-box', 0, make('h4', 0, result), pairs([
		['meaning', LIVENESS[result]], ['address', address], ['version', version],
		['warning', isOnlyTcp ? 'It answers only over TCP. Open its port for UDP too.' : ''],
		['connection', disconnect],
		['up again', dampedUntil && ticking(dampedUntil, 'in')]]))];
}

/** @param {Api.Explanation} explanation */
export function explanation({ member, reported_by: reports, connections, ...detector }) {
	const parts = [];
	if (member) {
		const [state, ...duration] = stateText(member);
		parts.push(make('p.lead', 0, make('i.mark', { 'data-state': stateOf(member) }), make('b', 0, state), ...duration, member.self ? ' · this node' : ''));
		parts.push(pairs([['reason', reasonOf(member)], ['addresses', member.addresses.join(' ')], ['incarnation', member.incarnation === null ? '' : String(member.incarnation)],
			...attributesOf(member)]));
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
