// The banner that says that the daemon is out of reach.

import { cluster } from './cluster.js';
import { id, root, setText } from './dom.js';
import { clock } from './time.js';

/**
 * Shows the error, and waits until the next attempt.
 * @param {string} why
 * @param {number} wait
 * @returns {Promise<void>}
 */
export function lost(why, wait) {
	root.classList.add('lost');
	id('banner').hidden = false;
	setText(id('banner-what'), cluster.cursor ? `Disconnected from cluster-host. This page shows the state of ${clock(cluster.asOf)}.` : 'Cannot reach cluster-host.');
	setText(id('banner-why'), `${why}.`);
	const until = Date.now() + wait;
	return new Promise((resolve) => {
		const show = () => {
			const left = until - Date.now();
			setText(id('banner-when'), left > 0 ? `Next attempt in ${Math.ceil(left / 1000)} s` : 'Connecting …');
			if (left <= 0) go();
		};
		const go = () => {
			clearInterval(timer);
			setText(id('banner-when'), 'Connecting …');
			id('banner-now').onclick = null;
			resolve();
		};
		const timer = setInterval(show, 250);
		id('banner-now').onclick = go;
		show();
	});
}
