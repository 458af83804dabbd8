// The warnings panel, with the daemon's own problems.

import { cluster } from './cluster.js';
import { id, make } from './dom.js';
import { LIST_MAX } from './text.js';

/** The rest of the page already shows these checks, and sooner. */
const SHOWN_ELSEWHERE = ['members', 'health', 'isolated', 'service', 'local node'];

/** @param {Api.StatusCheck[]} checks */
export function showWarnings(checks) {
	const warnings = checks.filter(({ name, result }) => result !== 'pass' && !SHOWN_ELSEWHERE.includes(name));
	cluster.warnings = warnings;
	cluster.causes = checks.filter(({ affected }) => affected);
	id('warnings-panel').hidden = !warnings.length;
	const items = warnings.slice(0, LIST_MAX).map(({ name, result, message, help }) => make('li', 0,
		make('i.mark', { 'data-state': result === 'fail' ? 'down' : 'degraded' }), ' ', make('b', 0, name), `: ${message}`, make('div.note', 0, help)));
	// An unchanged list is not replaced, so that the user can select and copy it.
	if (items.map((item) => item.textContent).join('') !== id('warnings').textContent) id('warnings').replaceChildren(...items);
}
