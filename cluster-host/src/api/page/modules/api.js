// Sends requests to the daemon's API.

import { token } from './token.js';

/** @param {Record<string, string>} more */
export const headers = (more = {}) => token ? { ...more, authorization: `Bearer ${token}` } : more;

/**
 * Returns the body at a path, by default as JSON, or nothing.
 * @param {string} path
 * @param {{ acceptsNotFound?: boolean, read?: (response: Response) => Promise<unknown> }} options
 * @returns {Promise<any>}
 */
export async function request(path, { acceptsNotFound = false, read = (response) => response.json() } = {}) {
	try {
		const response = await fetch(path, { headers: headers(), cache: 'no-store', signal: AbortSignal.timeout(15_000) });
		if (!response.ok && !(acceptsNotFound && response.status === 404)) return undefined;
		return await read(response);
	} catch {
		return undefined;
	}
}

export class RequestError extends Error {
	/**
	 * @param {number} status
	 * @param {string} detail
	 */
	constructor(status, detail) {
		super(detail);
		this.status = status;
	}
}
