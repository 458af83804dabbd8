// Collects changes, so that each frame draws them once.

/** Changes that the next frame draws. */
export const dirty = { names: /** @type {Set<string>} */ (new Set()), structure: true, summary: true, rebuildEvents: false };
let frame = 0;
let render = () => {};

/**
 * Sets the function that draws a frame.
 * @param {() => void} act
 */
export function onFrame(act) {
	render = act;
}

export function draw() {
	// A hidden tab gets no frames, but its title is visible.
	if (document.hidden) return render();
	frame ||= requestAnimationFrame(() => {
		frame = 0;
		render();
	});
}
