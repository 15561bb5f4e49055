// @ts-check
// The types are in comments, so Node.js runs this file as it is, and your editor still checks it.
import { call, ClusterError, defineService } from 'scalebus';

/** @typedef {{ id: string, limit: number }} Limit */

/** The contract. A caller imports it too, and gets the types of its methods. */
export const boilers = defineService('boilers', {
  version: '1.0.0',
  methods: {
    setLimit: /** @type {typeof call<Limit, Limit>} */ (call)({ idempotent: true }),
  },
});

/**
 * Each node runs this when it has started.
 * @param {import('scalebus').ClusterNode} node
 */
function start(node) {
  node.rpc.register(boilers, {
    setLimit: async ({ id, limit }) => {
      if (!Number.isFinite(limit) || limit < 40 || limit > 110) {
        throw new ClusterError('invalid-value', 'give a limit from 40 to 110');
      }
      const device = `boiler/${id}`;
      const { registered } = await node.devices.get(device);
      if (!registered) throw new ClusterError('not-found', `there is no device ${device}`);
      await node.devices.put(device, { settings: { limit } });
      return { id, limit };
    },
  });
}

export default { start };
