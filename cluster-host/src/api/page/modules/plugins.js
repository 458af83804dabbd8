// The plugins panel.

import { request } from './api.js';
import { id, make, setText } from './dom.js';
import { LIST_MAX, few, fileName, num } from './text.js';

let listed = '';

export async function loadPlugins() {
	/** @type {Api.Plugins | undefined} */
	const response = await request('v1/plugins');
	const text = JSON.stringify(response);
	// An unchanged list is not replaced, so that the user can select its text, or close the panel.
	if (!response || text === listed) return;
	listed = text;

	const list = response.plugins;
	id('plugins-panel').hidden = false;
	const rejections = list.filter(({ rejected }) => rejected).length;
	setText(id('plugins-count'), num(list.length) + (rejections ? `, ${num(rejections)} rejected` : ''));
	if (rejections) id('plugins-panel').toggleAttribute('open', true);
	id('plugins').replaceChildren(...list.slice(0, LIST_MAX).map((plugin) => {
		const { file, rejected } = plugin;
		const users = [...(plugin.used_by ?? []), ...(plugin.used_by_services ?? [])];
		const use = users.length ? `used by ${few(users, 8)}` : '';
		const offers = [...plugin.strategies ?? [], ...plugin.connectors ?? []].join(', ');
		return make('li', 0, make('b', 0, plugin.plugin ?? fileName(file ?? '')), ` ${plugin.version ?? ''} · ${file ? fileName(file) : 'built in'}`,
			make('div.note', 0, [offers, plugin.trust === 'pinned' && 'pinned', use].filter(Boolean).join(' · ')),
			rejected && make('div.rejected', 0, `rejected: ${rejected.reason}`));
	}));
}
