// Requests the data that no event contains.

import { request } from './api.js';
import { cluster } from './cluster.js';
import { refreshExplanation } from './drawer.js';
import { loadHistory } from './events.js';
import { dirty, draw } from './frame.js';
import { loadPlugins } from './plugins.js';
import { refresher } from './refresher.js';
import { refreshEndpoints } from './services.js';
import { renderTable } from './table.js';
import { renderTopologies } from './topologies.js';
import { showWarnings } from './warnings.js';

/** Shortest pause between two requests for the status, which costs the daemon more than the others. */
const STATUS_MS = 1_000;

export const refreshStatus = refresher(loadStatus, STATUS_MS);
export const refreshTopologies = refresher(loadTopologies);

export function refreshAll() {
	return Promise.all([refreshStatus.now(), refreshTopologies.now(), refreshExplanation.now(), loadPlugins(), loadHistory()]);
}

/** Endpoints and warnings also change without an event, such as when stale endpoints expire, so we have to ask. */
async function loadStatus() {
	/** @type {Api.Status | undefined} */
	const status = await request('v1/status');
	await refreshEndpoints();
	if (!status) return;

	cluster.served = new Map(status.services.map((service) => [service.name, service]));
	showWarnings(status.checks);
	dirty.summary = true;
	draw();
}

async function loadTopologies() {
	/** @type {[Api.Topologies | undefined, Api.Daemon | undefined]} */
	const [response, daemon] = await Promise.all([request('v1/topologies'), request('v1/daemon')]);
	if (!response || !daemon) return;

	cluster.versions = daemon.member_versions;
	cluster.topologies = response.topologies;
	renderTable();
	renderTopologies();
	dirty.summary = true;
	draw();
}
