// Starts the web page, and draws its frames. Its design is described in ../page.rs.

import { cluster } from './modules/cluster.js';
import { live } from './modules/connection.js';
import { bindControls } from './modules/controls.js';
import { refreshExplanation, selected } from './modules/drawer.js';
import { renderEvents } from './modules/events.js';
import { isFiltered } from './modules/filter.js';
import { dirty, onFrame } from './modules/frame.js';
import { renderMap, renderSectionHeads, renderTiles } from './modules/map.js';
import { refreshPlugins } from './modules/plugins.js';
import { refreshStatus, refreshTopologies } from './modules/refresh.js';
import { renderServices } from './modules/services.js';
import { renderSummary } from './modules/summary.js';
import { renderTable, table } from './modules/table.js';
import { tickAll } from './modules/time.js';

/** Interval of requests for data that no event contains. */
const REFRESH_MS = 5_000;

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
	if (dirty.summary) {
		const lostServices = renderServices();
		renderSectionHeads();
		renderSummary(lostServices);
	}
	dirty.summary = false;
	renderEvents();
}

setInterval(() => {
	if (document.hidden || !cluster.isLive) return;
	tickAll();
}, 1000);
setInterval(() => cluster.isLive && !document.hidden && refreshPlugins(), 60_000);
setInterval(() => {
	if (document.hidden || !cluster.isLive) return;
	refreshTopologies();
	refreshStatus();
	if (selected !== undefined) refreshExplanation();
}, REFRESH_MS);

onFrame(render);
bindControls();
live();
