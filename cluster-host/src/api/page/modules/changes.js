// Applies what the daemon reports to the page's data, and marks what has to be drawn or requested again.

import { cluster, members } from './cluster.js';
import { refreshExplanation, selected } from './drawer.js';
import { addEvent } from './events.js';
import { dirty, draw } from './frame.js';
import { sectionsOf } from './map.js';
import { refreshStatus, refreshTopologies } from './refresh.js';
import { setDaemonTime } from './time.js';

/** @param {Api.Event | Api.Resync} event */
export function applyEvent(event) {
	addEvent(event);
	cluster.epoch = event.epoch;
	cluster.revision = event.revision;
	cluster.isIsolated = event.isolated === true;

	if (event.type === 'resync') applyResync(event);
	else if (event.node) applyToMember(event.node, event);
	else if (event.topology) applyToTopology(event);

	refreshStatus.soon();
	dirty.summary = true;
	draw();
}

/** @param {Api.Resync} resync */
function applyResync(resync) {
	setDaemonTime(resync.at);
	members.clear();
	for (const member of resync.members) members.set(member.name, member);
	dirty.structure = true;
	refreshTopologies.soon();
	refreshExplanation.soon();
}

/**
 * @param {string} name
 * @param {Api.Event} event
 */
function applyToMember(name, { type, member }) {
	const before = members.get(name);
	if (member) members.set(name, member);
	else members.delete(name);

	if (!before || !member || `${sectionsOf(before)}` !== `${sectionsOf(member)}`) dirty.structure = true;
	dirty.names.add(name);
	if (type === 'node_discovered' || type === 'node_left') refreshTopologies.soon();
	if (name === selected) refreshExplanation.soon();
}

/** @param {Api.Event} event */
function applyToTopology(event) {
	const topology = cluster.topologies.find(({ name }) => name === event.topology);
	if (topology && event.status) Object.assign(topology, { help: null }, event.status);
	refreshTopologies.soon();
}

/**
 * Applies what can change without an event.
 * @param {Api.Members} overview
 */
export function applyOverview(overview) {
	// A later event knows better.
	const isIsolated = overview.revision === cluster.revision ? overview.isolated : cluster.isIsolated;
	if (isIsolated !== cluster.isIsolated || overview.complete !== cluster.isComplete) dirty.summary = true;
	cluster.isIsolated = isIsolated;
	cluster.isComplete = overview.complete;

	const before = cluster.unconfirmed;
	cluster.unconfirmed = new Set(overview.unconfirmed);
	for (const name of [...before, ...cluster.unconfirmed]) {
		if (before.has(name) === cluster.unconfirmed.has(name)) continue;
		dirty.names.add(name);
		dirty.summary = true;
		if (name === selected) refreshExplanation.soon(0);
	}
	draw();
}
