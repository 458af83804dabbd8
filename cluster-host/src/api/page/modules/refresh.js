// Requests the data that no event contains.

import { request } from './api.js';
import { cluster } from './cluster.js';
import { dirty, draw } from './frame.js';
import { renderMap, renderSectionHeads } from './map.js';
import { refreshEndpoints } from './services.js';
import { renderTable } from './table.js';
import { renderTopologies } from './topologies.js';
import { showWarnings } from './warnings.js';

/** Pause that collects several changes into one request. */
const COALESCE_MS = 200;
/** Shortest pause between two requests for the status. */
const STATUS_MS = 1_000;

let statusTimer = 0, hasStatus = false;
/** Endpoints and warnings also change without an event, such as when stale endpoints expire, so we have to ask. */
export function refreshStatus() {
	statusTimer ||= setTimeout(async () => {
		/** @type {Api.Status | undefined} */
		const status = await request('v1/status');
		await refreshEndpoints();
		statusTimer = 0;
		if (!status) return;
		hasStatus = true;
		cluster.served = new Map(status.services.map((service) => [service.name, service]));
		showWarnings(status.checks);
		dirty.summary = true;
		draw();
	}, hasStatus ? STATUS_MS : 0);
}

let topologiesTimer = 0;
export function refreshTopologies() {
	topologiesTimer ||= setTimeout(async () => {
		topologiesTimer = 0;
		/** @type {[Api.Topologies | undefined, Api.Daemon | undefined]} */
		const [response, daemon] = await Promise.all([request('v1/topologies'), request('v1/daemon')]);
		if (!response) return;
		cluster.versions = daemon?.member_versions ?? {};
		renderTable();
		const before = cluster.topologies.map(({ name }) => name).join(' ');
		cluster.topologies = response.topologies;
		cluster.hasTopologies = true;
		if (before !== cluster.topologies.map(({ name }) => name).join(' ')) dirty.structure = true;
		renderTopologies();
		if (dirty.structure) renderMap();
		renderSectionHeads();
		dirty.summary = true;
		draw();
	}, cluster.hasTopologies ? COALESCE_MS : 0);
}
