// What the page knows about the cluster.

/** The API's states, and `unconfirmed`: see `stateOf`. */
export const STATES = ['up', 'unconfirmed', 'discovered', 'down', 'leaving'];
export const HEALTHY = ['running', 'starting'];

/** @type {Map<string, Api.Member>} */
export const members = new Map();

export const cluster = {
	/** With `revision`, the cursor of the last event. It's empty until the first one. */
	epoch: '',
	revision: 0,
	isIsolated: false,
	/** Whether every topology has answered. */
	isComplete: false,
	/** @type {Set<string>} Members that are only up because they were before the daemon's restart or reload. */
	unconfirmed: new Set(),
	/** @type {Api.Topology[]} */
	topologies: [],
	/** @type {Record<string, string>} The daemons' versions, by member. */
	versions: {},
	/** @type {Map<string, Api.Service>} What proxies receive for each service. */
	served: new Map(),
	/** @type {Api.StatusCheck[]} */
	warnings: [],
	/** @type {Api.StatusCheck[]} Why members aren't up, beginning with what affects the most. */
	causes: [],
};

/**
 * @param {Api.Member} member
 * @returns {string | undefined}
 */
export const serviceOf = (member) => member.attributes.service?.toLowerCase();

/**
 * Returns the host in the name of the member's daemon. A container's own name may have another.
 * @param {Api.Member} member
 */
export function machineOf({ name, attributes }) {
	const daemon = attributes.daemon_node ?? name;
	return daemon.slice(daemon.indexOf('@') + 1);
}

/**
 * Returns the state to show, which is only `up` if the daemon has confirmed that.
 * @param {Api.Member} member
 */
export const stateOf = ({ name, state }) => state === 'up' && cluster.unconfirmed.has(name) ? 'unconfirmed' : state;

/** @param {Api.Member} member */
export function reasonOf(member) {
	if (stateOf(member) === 'unconfirmed') return 'it was up before the daemon restarted or reloaded';
	return member.reason ?? member.topologies.filter(({ reason }) => reason).map(({ name, reason }) => `${name}: ${reason}`).join('; ');
}
