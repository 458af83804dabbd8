// Sends requests to the daemon's API.
//
// All requests belong to a session, and the first one that fails ends it. So no panel can keep old data unnoticed.

import { sseParser } from './sse.js';
import { span } from './time.js';
import { token } from './token.js';

/** Streams have a keep-alive every 3 s, but a daemon that has just started holds back its first resync for up to 10 s. */
const SILENCE_MAX_MS = 12_000;
/** Longest time to process events before a frame can be drawn. */
const SLICE_MS = 8;

/** @typedef {{ why: string, status?: number }} Failure */

let session = new AbortController();

/** Starts a session. When it ends, the signal is aborted, with a `Failure` as its reason. */
export function startSession() {
	session = new AbortController();
	return session.signal;
}

/** @param {string} why */
export function endSession(why) {
	session.abort({ why });
}

/**
 * Returns the JSON at a path, or nothing if the session has ended.
 * @param {string} path
 * @param {number[]} [expectedErrors] Statuses whose problem is returned, instead of ending the session.
 * @returns {Promise<any>}
 */
export function request(path, expectedErrors = []) {
	return send(path, expectedErrors, readJson);
}

/**
 * Passes each event at a path to a function. Returns true at the end of the response, or nothing if the session has ended.
 * @param {string} path
 * @param {(event: Api.Event | Api.Resync) => void} onEvent
 */
export function requestEvents(path, onEvent) {
	return send(path, [], async (chunks) => {
		const parse = sseParser(onEvent);
		let began = performance.now();
		for await (const chunk of chunks) {
			parse(chunk);
			if (performance.now() - began > SLICE_MS) {
				await new Promise((resolve) => setTimeout(resolve));
				began = performance.now();
			}
		}
		return true;
	});
}

/**
 * @template Result
 * @param {string} path
 * @param {number[]} expectedErrors
 * @param {(chunks: AsyncIterable<string>) => Promise<Result>} read
 */
async function send(path, expectedErrors, read) {
	// Another session may have started by the time this request fails.
	const own = session;
	let watchdog = 0;
	const resetWatchdog = () => {
		clearTimeout(watchdog);
		const why = `It has not answered /${path.split('?')[0]} for ${span(SILENCE_MAX_MS)}`;
		watchdog = setTimeout(() => own.abort({ why }), SILENCE_MAX_MS);
	};

	try {
		resetWatchdog();
		const headers = new Headers(token ? { authorization: `Bearer ${token}` } : {});
		const response = await fetch(path, { headers, cache: 'no-store', signal: own.signal });
		const chunks = chunksOf(response, resetWatchdog);
		const { ok, status } = response;
		if (ok || expectedErrors.includes(status)) return await read(chunks);

		const problem = await readJson(chunks).catch(() => undefined);
		own.abort({ status, why: problem?.detail ?? `It responded with status ${status}` });
	} catch (error) {
		// Browsers throw the same TypeError for every failure below HTTP.
		own.abort({ why: error instanceof TypeError ? 'The connection failed' : `Its response is not valid: ${error}` });
	} finally {
		clearTimeout(watchdog);
	}
	return undefined;
}

/**
 * @param {Response} response
 * @param {() => void} onChunk
 */
async function* chunksOf(response, onChunk) {
	const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
	while (reader) {
		const { done, value } = await reader.read();
		if (done) return;
		onChunk();
		yield value;
	}
}

/** @param {AsyncIterable<string>} chunks */
async function readJson(chunks) {
	let text = '';
	for await (const chunk of chunks) text += chunk;
	return JSON.parse(text);
}
