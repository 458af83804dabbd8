// What the page knows about the cluster.

export const STATES = ['up', 'discovered', 'down', 'leaving'];
export const HEALTHY = ['running', 'starting'];

/** @type {Map<string, Api.Member>} */
export const members = new Map();

export const cluster = {
	/** With `revision`, the cursor of the last event. It's empty until the first one. */
	epoch: '',
	revision: 0,
	isIsolated: false,
	/** @type {Api.Topology[]} */
	topologies: [],
	/** @type {Record<string, string>} The daemons' versions, by member. */
	versions: {},
	/** @type {Map<string, Api.Service>} What proxies receive for each service. */
	served: new Map(),
	/** @type {Api.StatusCheck[]} */
	warnings: [],
};

/**
 * @param {Api.Member} member
 * @returns {string | undefined}
 */
export const serviceOf = (member) => member.attributes.service?.toLowerCase();

/** @param {Api.Member} member */
export const reasonOf = (member) => member.reason
	?? member.topologies.filter(({ reason }) => reason).map(({ name, reason }) => `${name}: ${reason}`).join('; ');
