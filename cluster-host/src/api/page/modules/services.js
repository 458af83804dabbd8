// The services panel.

import { request } from './api.js';
import { cluster, members, serviceOf, stateOf } from './cluster.js';
import { id, make, on, setAttribute, setText } from './dom.js';
import { LIST_MAX, collator, count, few, num } from './text.js';

/** @typedef {{ name: string, up: number, unconfirmed: number, all: number }} Service */
/** @typedef {Record<'element' | 'mark' | 'instances' | 'served' | 'addresses', HTMLElement> & { details: HTMLDetailsElement }} ServiceRow */

/**
 * Number of instances of each service.
 * @type {Map<string, Service>}
 */
export const services = new Map();

/**
 * Rows of the services panel. They are reused, so that an open list stays open.
 * @type {Map<string, ServiceRow>}
 */
const serviceRows = new Map();

/** @param {Omit<Service, 'name'>} counts */
export function serviceState({ up, unconfirmed, all }) {
	if (up + unconfirmed === all) return unconfirmed ? 'unconfirmed' : 'up';
	return up + unconfirmed ? 'degraded' : 'down';
}

/** Lists the services, those with the smallest share of working instances first. Returns the names of those without one. */
export function renderServices() {
	services.clear();
	for (const member of members.values()) {
		const name = serviceOf(member);
		if (!name) continue;
		const service = services.get(name) ?? { name, up: 0, unconfirmed: 0, all: 0 };
		services.set(name, service);
		service.all += 1;
		const state = stateOf(member);
		if (state === 'up' || state === 'unconfirmed') service[state] += 1;
	}

	const list = [...services.values()].sort((a, b) => a.up / a.all - b.up / b.all || collator.compare(a.name, b.name));
	const listed = list.slice(0, LIST_MAX);
	for (const [name, row] of serviceRows) {
		if (listed.some((service) => service.name === name)) continue;
		row.element.remove();
		serviceRows.delete(name);
	}
	const box = id('services');
	listed.forEach((service, index) => {
		const { element } = fillServiceRow(service);
		if (box.children[index] !== element) box.insertBefore(element, box.children[index] ?? null);
	});
	id('services-panel').hidden = !list.length;
	setText(id('services-count'), num(list.length));
	id('services-more').hidden = list.length === listed.length;
	setText(id('services-more'), `… and ${num(list.length - listed.length)} more. Those with problems come first, and the map has all.`);
	return list.filter((service) => serviceState(service) === 'down').map(({ name }) => name);
}

/** @param {Service} service */
function fillServiceRow(service) {
	const { name, up, all } = service;
	const row = serviceRows.get(name) ?? addServiceRow(name);
	setAttribute(row.mark, 'data-state', serviceState(service));
	const roles = Object.entries(cluster.served.get(name)?.roles ?? {}).map(([role, holders]) => `${role}: ${num(holders)}`);
	setText(row.instances, ` ${num(up)} of ${num(all)} up${roles.length ? ` · ${few(roles, 4)}` : ''}`);
	setText(row.served, servedText(cluster.served.get(name)));
	return row;
}

/** @param {string} name */
function addServiceRow(name) {
	const parts = { mark: make('i.mark'), instances: make('span'), served: make('summary'), addresses: make('pre') };
	const details = /** @type {HTMLDetailsElement} */ (make('details', 0, parts.served, parts.addresses));
	const element = make('li', 0, parts.mark, ' ', make('b', 0, name), parts.instances, details);
	const row = { ...parts, details, element };
	on(details, 'toggle', () => showEndpoints(name, row));
	serviceRows.set(name, row);
	return row;
}

/** @param {Api.Service | undefined} service */
function servedText(service) {
	if (!service) return 'Loading the endpoints …';
	if (service.endpoints === null) return 'Endpoints unknown, so proxies keep theirs';
	return `Proxies receive ${count(service.endpoints, service.stale ? 'stale endpoint' : 'endpoint')}`;
}

export const refreshEndpoints = () => Promise.all([...serviceRows].map(([name, row]) => showEndpoints(name, row)));

/**
 * @param {string} name
 * @param {ServiceRow} row
 */
async function showEndpoints(name, row) {
	// A closed list isn't refreshed, so it would be out of date when it's opened again.
	if (!row.details.open) return setText(row.addresses, '');

	/** @type {Api.Endpoints | Api.Problem | undefined} */
	const result = await request(`v1/endpoints/${encodeURIComponent(name)}`, [400, 404, 503]);
	if (!result) return;
	const addresses = 'endpoints' in result ? result.endpoints.map(({ address }) => address) : [];
	setText(row.addresses, few(addresses, LIST_MAX).replaceAll(', ', '\n'));
}
