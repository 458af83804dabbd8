// Keeps the page's data current, and reconnects when that fails.

import { endSession, request, requestEvents, startSession } from './api.js';
import { countDown } from './banner.js';
import { applyEvent, applyOverview } from './changes.js';
import { cluster } from './cluster.js';
import { CONFIRMED_MAX_MS, confirmAsOf, freshness, setPhase } from './freshness.js';
import { refreshAll } from './refresh.js';
import { askForToken } from './token.js';

/** Pause between two requests for the overview. */
const POLL_MS = 1_000;
/** Interval of requests for the data that no event contains. */
const REFRESH_MS = 5_000;
const RETRY_FIRST_MS = 500, RETRY_MAX_MS = 10_000;
/** How often to look whether the stream has delivered the events that the overview mentions. */
const CATCH_UP_MS = 20;
/** The member list without its members, since no service has an empty name. It's cheap in a cluster of any size. */
const OVERVIEW = 'v1/members?service=';
const HIDDEN = 'The tab is hidden';

export async function stayConnected() {
	document.addEventListener('visibilitychange', followVisibility);
	followVisibility();

	for (let wait = RETRY_FIRST_MS; ;) {
		while (document.hidden) await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));

		const { confirmedAt } = freshness;
		const session = startSession();
		await watch(session);
		if (freshness.confirmedAt !== confirmedAt) wait = RETRY_FIRST_MS;
		if (document.hidden || session.reason.why === HIDDEN) continue;

		/** @type {import('./api.js').Failure} */
		const { status, why } = session.reason;
		setPhase('lost', why);
		if (status === 401) {
			await askForToken(why);
		} else {
			await countDown(wait);
			wait = Math.min(wait * 2, RETRY_MAX_MS);
		}
	}
}

/** A browser may freeze a hidden tab at any time, with an old verdict in its title. So a hidden tab gives none. */
function followVisibility() {
	if (document.hidden) endSession(HIDDEN);
	setPhase(document.hidden ? 'paused' : 'connecting');
}

/**
 * Asks the daemon where its event log is, catches up with that, and repeats this until the session ends.
 * @param {AbortSignal} session
 */
async function watch(session) {
	let isStreaming = false;
	let refreshedAt = 0;

	while (!session.aborted) {
		const askedAt = Date.now();
		/** @type {Api.Members | undefined} */
		const overview = await request(OVERVIEW);
		if (!overview) return;

		if (cluster.epoch && overview.epoch !== cluster.epoch) {
			setPhase('waiting', 'It has restarted, and has not sent its members yet');
			refreshedAt = 0;
		}

		if (isStreaming) {
			const deadline = performance.now() + CONFIRMED_MAX_MS;
			while (!hasReached(overview) && !session.aborted && performance.now() < deadline) await sleep(CATCH_UP_MS, session);
		} else {
			if (overview.epoch !== cluster.epoch || overview.revision !== cluster.revision) await receiveEvents(false);
			isStreaming = await tryToStream(session);
		}

		if (Math.abs(Date.now() - refreshedAt) >= REFRESH_MS) {
			await refreshAll();
			refreshedAt = Date.now();
		}

		if (hasReached(overview) && !session.aborted) {
			applyOverview(overview);
			confirmAsOf(askedAt);
		}
		await sleep(Math.min(POLL_MS, askedAt + POLL_MS - Date.now()), session);
	}
}

/** @param {Api.Members} overview */
const hasReached = ({ epoch, revision }) => epoch === cluster.epoch && revision <= cluster.revision;

/**
 * Opens a stream of events, unless another tab has one, and returns whether it did.
 *
 * A browser has only six connections to a server, which all its tabs share. So one tab streams, and the others fetch the
 * events that an overview mentions. Without HTTPS or loopback, there are no locks, and every tab does that.
 * @param {AbortSignal} session
 * @returns {Promise<boolean>}
 */
function tryToStream(session) {
	if (!navigator.locks) return Promise.resolve(false);
	return new Promise((resolve) => {
		navigator.locks.request('events', { ifAvailable: true }, async (lock) => {
			resolve(lock !== null);
			if (!lock || session.aborted) return;
			await receiveEvents(true);
			if (!session.aborted) endSession('It closed the connection');
		});
	});
}

/** @param {boolean} follow */
function receiveEvents(follow) {
	const since = cluster.epoch ? `&since=${cluster.epoch}:${cluster.revision}` : '';
	return requestEvents(`v1/events?follow=${follow}${since}`, applyEvent);
}

/**
 * Waits for a time, or until the session ends.
 * @param {number} ms
 * @param {AbortSignal} session
 * @returns {Promise<void>}
 */
function sleep(ms, session) {
	return new Promise((resolve) => {
		const wake = () => {
			clearTimeout(timer);
			session.removeEventListener('abort', wake);
			resolve();
		};
		const timer = setTimeout(wake, session.aborted ? 0 : ms);
		session.addEventListener('abort', wake);
	});
}
