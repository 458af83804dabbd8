// What the page knows about the cluster.

export const STATES = ['up', 'discovered', 'down', 'leaving'];
export const HEALTHY = ['running', 'starting'];

/** @type {Map<string, Api.Member>} */
export const members = new Map();

export const cluster = {
	/** @type {string | undefined} */
	cursor: undefined,
	/** @type {number | undefined} */
	revision: undefined,
	isIsolated: false,
	/** @type {Api.Topology[]} */
	topologies: [],
	/** Whether the topologies were received since the page last connected. */
	hasTopologies: false,
	/** @type {Record<string, string>} The daemons' versions, by member. */
	versions: {},
	/** @type {Map<string, Api.Service>} What proxies receive for each service. */
	served: new Map(),
	/** @type {Api.StatusCheck[]} */
	warnings: [],
	isLive: false,
	/** When the last data arrived. */
	asOf: 0,
};

/**
 * @param {Api.Member} member
 * @returns {string | undefined}
 */
export const serviceOf = (member) => member.attributes.service?.toLowerCase();

/** @param {Api.Member} member */
export const reasonOf = (member) => member.reason
	?? member.topologies.filter(({ reason }) => reason).map(({ name, reason }) => `${name}: ${reason}`).join('; ');
