// Describes the members that a strategy no longer reports.

import { count, few } from './text.js';
import { ticking } from './time.js';

/** The API names at most this many missing members of a topology. */
const LISTED_MAX = 100;
const NAMES_MAX = 3;
/** These causes apply to all of a topology's members, so their number is known even if the list is cut off. */
const TOTAL_CAUSES = ['no_answer', 'no_nodes'];

/**
 * Members that are missing for the same reason.
 * @typedef {object} Group
 * @property {string} cause
 * @property {Api.MissingNode[]} nodes Those that the API names, in the order of their removal.
 * @property {number} total
 * @property {boolean} isExact Whether there can't be more than `total`.
 */

/**
 * @param {Api.Topology} topology
 * @returns {Group[]}
 */
export function missingGroups({ missing, members }) {
	const isCutOff = missing.length >= LISTED_MAX && members > missing.length;
	const reasons = [...new Set(missing.map(({ reason }) => reason))];
	return reasons.map((reason) => {
		const nodes = missing.filter((node) => node.reason === reason);
		nodes.sort((a, b) => (a.removed_at ?? '').localeCompare(b.removed_at ?? ''));
		const { cause } = nodes[0];
		const isEveryone = isCutOff && reasons.length === 1 && TOTAL_CAUSES.includes(cause);
		return { cause, nodes, total: isEveryone ? members : nodes.length, isExact: isEveryone || !isCutOff };
	});
}

/** @param {Group[]} groups */
export function missingCount(groups) {
	const number = count(groups.reduce((sum, { total }) => sum + total, 0), 'member');
	return groups.every(({ isExact }) => isExact) ? number : `at least ${number}`;
}

/**
 * Returns a group's size, a few of its names, and its reason.
 * @param {Group} group
 */
export function groupText(group) {
	const [first] = group.nodes;
	if (group.total === 1) return [`${first.name}: `, ...missingText(first)];
	const names = few(group.nodes.map(({ name }) => name), NAMES_MAX, group.total);
	return [`Missing: ${missingCount([group])} (${names}). For each, `, ...missingText(first, 'the first')];
}

/**
 * Why a missing node is still a member, and until when.
 * @param {Api.MissingNode} node
 */
export const missingText = ({ reason, removed_at: at }, subject = 'it') =>
	at ? [`${reason}; ${subject} is removed `, ticking(at, 'in'), ' unless it is reported again.'] : [`${reason}.`];
