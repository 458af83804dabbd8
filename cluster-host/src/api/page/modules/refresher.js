// Repeats a request without piling up requests.

/** Pause that collects several changes into one request. */
const COALESCE_MS = 200;

/**
 * Runs `load` one call at a time, so that an old response can't overwrite a newer one.
 * @param {() => Promise<void>} load
 * @param {number} usualPauseMs
 */
export function refresher(load, usualPauseMs = COALESCE_MS) {
	let latest = Promise.resolve();
	let isScheduled = false;

	function now() {
		latest = latest.then(load, load);
		return latest;
	}

	function soon(pauseMs = usualPauseMs) {
		if (isScheduled) return;
		isScheduled = true;
		setTimeout(() => latest.finally(() => {
			isScheduled = false;
			now();
		}), pauseMs);
	}

	return { now, soon };
}
