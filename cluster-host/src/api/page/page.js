// Starts the web page, and draws its frames. Its design is described in ../page.rs.

import { renderBanner } from './modules/banner.js';
import { stayConnected } from './modules/connection.js';
import { bindControls } from './modules/controls.js';
import { renderEvents } from './modules/events.js';
import { isFiltered } from './modules/filter.js';
import { dirty, onFrame } from './modules/frame.js';
import { checkFreshness, isLive } from './modules/freshness.js';
import { renderMap, renderSectionHeads, renderTiles } from './modules/map.js';
import { renderServices } from './modules/services.js';
import { renderSummary } from './modules/summary.js';
import { renderTable, table } from './modules/table.js';
import { tickAll } from './modules/time.js';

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
	renderBanner();
	renderEvents();
}

setInterval(() => {
	checkFreshness();
	if (isLive()) tickAll();
}, 1000);

onFrame(render);
bindControls();
stayConnected();
