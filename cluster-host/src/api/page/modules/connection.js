// Follows the daemon's events, and reconnects when they end.

import { RequestError, headers } from './api.js';
import { lost } from './banner.js';
import { cluster, members } from './cluster.js';
import { id, root } from './dom.js';
import { refreshExplanation, selected } from './drawer.js';
import { addEvent } from './events.js';
import { dirty, draw } from './frame.js';
import { sectionsOf } from './map.js';
import { refreshPlugins } from './plugins.js';
import { refreshStatus, refreshTopologies } from './refresh.js';
import { sseParser } from './sse.js';
import { setDaemonTime, span } from './time.js';
import { askForToken } from './token.js';

/** The daemon sends a comment every 3 s. After this time without any data, the connection is lost. */
const SILENCE_MAX_MS = 40_000;
const RETRY_FIRST_MS = 500, RETRY_MAX_MS = 10_000;
/** Longest time to process events before a frame can be drawn. */
const SLICE_MS = 8;

export async function live() {
	for (let wait = RETRY_FIRST_MS;;) {
		try {
			await follow(() => {
				wait = RETRY_FIRST_MS;
				cluster.isLive = true;
				cluster.hasTopologies = false;
				root.classList.remove('lost');
				id('banner').hidden = true;
				dirty.summary = true;
				refreshTopologies();
				refreshPlugins();
				refreshExplanation();
				draw();
			});
		} catch (error) {
			cluster.isLive = false;
			dirty.summary = true;
			draw();
			if (error instanceof RequestError && error.status === 401) {
				await askForToken(error.message);
				continue;
			}
			// Browsers throw the same TypeError for every failure below HTTP.
			const why = error instanceof TypeError ? 'No process listens at its address' : /** @type {Error} */ (error).message;
			await lost(why, wait);
			wait = Math.min(wait * 2, RETRY_MAX_MS);
		}
	}
}

/**
 * Receives the events after the last one, until the stream ends.
 * @param {() => void} connected
 */
async function follow(connected) {
	const stop = new AbortController();
	let watchdog = 0;
	const alive = () => {
		clearTimeout(watchdog);
		watchdog = setTimeout(() => stop.abort(new Error(`The daemon sent nothing for ${span(SILENCE_MAX_MS)}`)), SILENCE_MAX_MS);
	};
	alive();
	try {
		const requestHeaders = headers(cluster.cursor ? { accept: 'text/event-stream', 'last-event-id': cluster.cursor } : { accept: 'text/event-stream' });
		const response = await fetch('v1/events', { headers: requestHeaders, cache: 'no-store', signal: stop.signal });
		if (!response.ok || !response.body) {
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
			cluster.asOf = Date.now();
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

/** @param {Api.Event | Api.Resync} event */
function apply(event) {
	cluster.cursor = event.cursor;
	cluster.revision = event.revision;
	cluster.isIsolated = event.isolated === true;
	cluster.asOf = Date.now();
	if (event.type === 'resync') {
		setDaemonTime(event.at);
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
		const topology = cluster.topologies.find(({ name }) => name === event.topology);
		if (topology && event.status) Object.assign(topology, { help: null }, event.status);
		refreshTopologies();
	}
	addEvent(event);
	refreshStatus();
	dirty.summary = true;
	draw();
}
