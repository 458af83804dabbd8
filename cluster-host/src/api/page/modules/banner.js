// The banner and the gray colors, which say that the data isn't current.

import { id, root, setText } from './dom.js';
import { freshness, isLive } from './freshness.js';
import { clockOrMoment } from './time.js';

// The drawer starts below the banner, because on a phone it would cover all of it.
new ResizeObserver(() => root.style.setProperty('--banner-height', `${id('banner').offsetHeight}px`)).observe(id('banner'));

export function renderBanner() {
	const { phase, why, confirmedAt } = freshness;
	const hasProblem = phase === 'waiting' || phase === 'lost';
	root.classList.toggle('stale', !isLive());
	root.classList.toggle('lost', hasProblem);
	id('banner').hidden = !hasProblem;
	if (!hasProblem) return;

	const lost = confirmedAt ? 'Disconnected from cluster-host.' : 'Cannot reach cluster-host.';
	const what = phase === 'lost' ? lost : 'Waiting for cluster-host.';
	setText(id('banner-what'), confirmedAt ? `${what} This page shows the state of ${clockOrMoment(confirmedAt)}.` : what);
	setText(id('banner-why'), `${why}.`);
	id('banner-again').hidden = phase !== 'lost';
}

/**
 * Counts down to the next attempt, unless the user asks for it sooner, or returns to the tab.
 * @param {number} wait
 * @returns {Promise<void>}
 */
export function countDown(wait) {
	const until = performance.now() + wait;
	return new Promise((resolve) => {
		const show = () => {
			const left = until - performance.now();
			setText(id('banner-when'), `Next attempt in ${Math.ceil(left / 1000)} s`);
			if (left <= 0) go();
		};
		const go = () => {
			clearInterval(timer);
			setText(id('banner-when'), 'Connecting …');
			id('banner-now').onclick = null;
			document.removeEventListener('visibilitychange', go);
			resolve();
		};
		const timer = setInterval(show, 250);
		id('banner-now').onclick = go;
		document.addEventListener('visibilitychange', go);
		show();
	});
}
