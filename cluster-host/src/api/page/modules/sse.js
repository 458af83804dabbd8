// Parses server-sent events.

/**
 * Creates a parser of server-sent events. The parts of a long line, such as a resync, are joined once.
 * @param {(event: Api.Event | Api.Resync) => void} onEvent
 * @returns {(chunk: string) => void}
 */
export function sseParser(onEvent) {
	/** @type {string[]} */
	let parts = [];
	/** @type {string[]} */
	let data = [];
	/** @param {string} text */
	const line = (text) => {
		if (text === '') {
			if (data.length) onEvent(JSON.parse(data.join('\n')));
			data = [];
		} else if (text.startsWith('data:')) {
			data.push(text.slice(text[5] === ' ' ? 6 : 5));
		}
	};
	return (chunk) => {
		if (!chunk.includes('\n')) return void parts.push(chunk);
		const lines = chunk.split('\n');
		lines[0] = parts.join('') + lines[0];
		parts = [lines.pop() ?? ''];
		for (const text of lines) line(text.endsWith('\r') ? text.slice(0, -1) : text);
	};
}
